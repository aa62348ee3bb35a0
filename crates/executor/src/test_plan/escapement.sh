# `escapement tests split` and `tests quarantined --for` for one attempt. The executor sets $channel, and divides the list.

case "$*" in "tests quarantined --for"* | "tests quarantined --only --for"*)
    shift 2
    mode=without runner=
    while [ $# -gt 0 ]; do
        case $1 in
            --only) mode=only ;;
            --for=*) runner=${1#--for=} ;;
            --for) runner=${2-}; [ $# -eq 1 ] || shift ;;
            *) printf 'error: in a job, `tests quarantined` takes only --for and --only, not `%s`\n' "$1" >&2; exit 2 ;;
        esac
        shift
    done
    if ! [ -p "$channel/calls" ]; then
        echo 'error: the step itself must name `escapement tests quarantined --for`, not only a script that it calls' >&2
        exit 2
    fi
    if ! [ -f "$channel/$mode-$runner.warnings" ]; then
        printf 'error: --for: unknown runner `%s`; expected pytest, jest, mocha, playwright, maven or go\n' "$runner" >&2
        exit 2
    fi
    echo "$mode" >"$channel/calls" && cat "$channel/$mode-$runner.warnings" >&2 || exit
    exec cat "$channel/$mode-$runner"
esac

if [ "${1-} ${2-}" != "tests split" ]; then
    IFS=:
    for directory in $PATH; do
        if [ -x "$directory/escapement" ] && ! [ "$directory/escapement" -ef "$0" ]; then
            exec "$directory/escapement" "$@"
        fi
    done
    echo 'error: only `escapement tests split` and `tests quarantined --for` are available: Escapement is not installed on the PATH of this job' >&2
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
