# `escapement tests split` for one attempt. The executor sets $channel, and divides the list.

if [ "${1-} ${2-}" != "tests split" ]; then
    IFS=:
    for directory in $PATH; do
        if [ -x "$directory/escapement" ] && ! [ "$directory/escapement" -ef "$0" ]; then
            exec "$directory/escapement" "$@"
        fi
    done
    echo 'error: only `escapement tests split` is available: Escapement is not installed on the PATH of this job' >&2
    exit 127
fi
shift 2

# The list is sent once it is complete. A NUL ends it, and its first character says whether it could be read.
unset list
[ $# -gt 0 ] || set -- -
if list=$(for file; do cat -- "$file" && echo || exit; done); then list=+$list; else list=-; fi
printf '%s\000' "$list" >"$channel/request" || exit
read -r error <"$channel/response" || exit
if [ -n "$error" ]; then
    printf 'error: %s\n' "$error" >&2
    exit 1
fi
exec cat "$channel/part"
