# Runs the real xargs, and records the exit codes that it turns into 123. With an unknown option, nothing is recorded.
# The lines are joined, so each command ends in a semicolon.
xargs() {
    local _options=();
    while :; do
        case ${1-} in
            -I) case ${2-} in '{}' | %) _options+=("$1"); shift;; *) break;; esac;;
            -[adELnP] | -[0rtx][adELnP]) [ $# -gt 1 ] || break; _options+=("$1"); shift;;
            -[0rtx] | -[0rtx][0rtx] | -[adELnP]?* | -[0rtx][adELnP]?* | '-I{}' | -I%) ;;
            -- | --null | --no-run-if-empty | --verbose | --arg-file=* | --delimiter=* | --max-[alp]*=*) ;;
            *) break;;
        esac;
        _options+=("$1");
        shift;
    done;
    if type -P -- "${1-}" >/dev/null; then
        set -- "$BASH" -c '(exec "$@") && exit; code=$?; echo "xargs $code" >>"$0";
            if ((code > 128 && code < 144)); then kill -$((code - 128)) $$; fi; exit $code' "$_escapement_report" "$@";
    fi;
    command xargs ${_options[@]+"${_options[@]}"} "$@" || return;
};
