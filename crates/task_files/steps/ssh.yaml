description: |
  Runs a script or a command on a host that has no agent.
  Its output and its exit code are those of the step. A script gets the parameters, the matrix item, the values of the run, and the step's `env` except `PATH` and `SSH_AUTH_SOCK`. None of them is on a command line.
  The file of a parameter is copied. The script has no `$ESCAPEMENT_RESULT_FILE`, so the step has no result. The other host needs `sh` and `awk`, and for files `head` and `tar`.
  The step ends when all processes of the script have ended, so start a lasting service with a tool such as `systemd-run`. Those that remain five seconds after the script are killed.
  A cancellation or a timeout sends them SIGTERM, and SIGKILL 35 seconds before the end of `kill_grace`, which is `40s` by default. They are also killed if the connection is silent for 30 seconds, and the step waits for that, so that no retry runs beside them.
  A `command` cannot be signalled, and neither can another user's process, as under `sudo`. The step waits for those until `kill_grace` is over, and they can then continue.
  A `command` can therefore have `retry` only with `delivery: at_most_once`, and with a `retry_on` that has nothing but exit codes below 255. It ends when its output is closed, so redirect that of a background process: `serve >log 2>&1 &`.
inputs:
  host: {type: string, minLength: 1, description: "`USER@HOST`, or `ssh://USER@HOST:PORT`"}
  key: {type: string, default: "", credential: true, description: "A private key without a passphrase, as `{{secrets.NAME}}`. Without it, the keys of the job's user"}
  known_hosts: {type: string, default: "", description: "The accepted host keys, as `ssh-keyscan HOST` prints them. Without it, those of the job's user"}
  env: {type: object, default: {}, description: "Variables that only the script gets. They take precedence over the step's `env`"}
  files: {type: array, default: [], description: "Files or directories to copy into the script's `$ESCAPEMENT_TEMP_DIR`, which is removed afterwards. They keep their names"}
  directory: {type: string, default: "", description: "Where the script starts. It defaults to the step's `directory`, unless that is a path in the workspace, and then to `$ESCAPEMENT_TEMP_DIR`. A relative path begins there too"}
  script: {type: string, default: "", literal: true, description: "It stops at its first failure, and at a variable that nothing sets, unless it begins with `#!`"}
  command: {type: string, default: "", literal: true, description: "In place of `script`, a command that is sent as it is, as a key with a forced command needs. It gets no variables, files or directory"}
one_of: [script, command]
script: |
  fail() { printf 'ssh: %s\n' "$1" >&2; exit "${2-1}"; }
  quoted() { printf "'%s'" "${1//\'/\'\\\'\'}"; }
  command -v ssh >/dev/null || fail 'ssh is not on the PATH of this host'
  [ -n "${ESCAPEMENT_ENV_NAMES+set}" ] || fail 'this version of the step needs a newer Escapement on this host'

  # Prints the command that gives the variable $1 the value $2. The path of a parameter's file becomes that of its copy.
  assignment() {
    if [[ $2 == */.parameters/* ]]; then
      for _file in "${ESCAPEMENT_RESULT_FILE%/*}"/artifacts/.parameters/*/"${2##*/}"; do
        [ "$2" -ef "$_file" ] || continue
        mkdir -p "$_private/sent/parameters/$1"
        ln -sf "$_file" "$_private/sent/parameters/$1/"
        printf "export %s=\"\$_top\"/%s\n" "$1" "$(quoted "parameters/$1/${2##*/}")"
        return
      done
    fi
    printf 'export %s=' "$1" && quoted "$2" && echo
  }

  # This comes first, because the step's `env` may have the names that are used below.
  _private=$(mktemp -d "$ESCAPEMENT_TEMP_DIR/ssh.XXXXXX")
  mkdir -m 700 "$_private/sent" "$_private/sent/files"
  {
    for _name in $ESCAPEMENT_ENV_NAMES "${!PARAM_@}" "${!MATRIX_@}" "${!ESCAPEMENT_RUN_@}" "${!ESCAPEMENT_SHARD_@}" \
      ESCAPEMENT_{ATTEMPT,EXECUTION_ID,FENCING_TOKEN,IDEMPOTENCY_KEY,OWNER,REQUESTED_BY,RETRY_ITEMS,SCHEDULED_AT,TASK_ID,TRACEPARENT}; do
      [[ $_name == PATH || $_name == SSH_AUTH_SOCK || -z ${!_name+set} ]] || assignment "$_name" "${!_name}"
    done
    for _name in $INPUT_ENV; do
      _variable=INPUT_ENV__$_name
      assignment "$_name" "${!_variable}"
    done
  } >"$_private/variables"

  options=(-T -E "$_private/log" -o LogLevel=DEBUG1 -o BatchMode=yes -o StrictHostKeyChecking=yes -o UpdateHostKeys=no
    -o ControlPath=none -o ConnectTimeout=30 -o ServerAliveInterval=15)
  if [ -n "$INPUT_KEY" ]; then
    (umask 077 && printf '%s\n' "${INPUT_KEY//$'\r'/}" >"$_private/key")
    options+=(-i "$_private/key" -o IdentitiesOnly=yes)
  fi
  if [ -n "$INPUT_KNOWN_HOSTS" ]; then
    printf '%s\n' "${INPUT_KNOWN_HOSTS//$'\r'/}" >"$_private/hosts"
    options+=(-o "UserKnownHostsFile=\"$_private/hosts\"" -o GlobalKnownHostsFile=/dev/null)
  fi

  # Fails if ssh itself has failed. The other side can exit with 255 too, so only the log shows that.
  check_connection() {
    [ "$status" = 255 ] || return 0
    log=$(tr -d '\r' <"$_private/log" 2>/dev/null) || true
    [[ $log != *'Exit status 255'* ]] || return 0
    grep -Ev '^(debug1:|OpenSSH_|Authenticated to|Transferred:|Bytes per second|$)' <<<"$log" >&2 || true
    case $log in
      *'Host key verification failed'*) fail "the host key of $INPUT_HOST is unknown or has changed; check known_hosts" 255 ;;
      *'Permission denied ('*)
        [[ $log != *'Load key '* ]] || fail 'key is not a private key without a passphrase' 255
        fail "$INPUT_HOST has refused the key" 255 ;;
    esac
    if [ -e "$_private/started" ]; then
      echo "ssh: lost the connection; waiting 40 seconds, in which $INPUT_HOST kills the script" >&2
      sleep 40
    fi
    exit 255
  }

  status=0
  if [ -n "$INPUT_COMMAND" ]; then
    trap '' TERM
    ssh "${options[@]}" -n -- "$INPUT_HOST" "$INPUT_COMMAND" &
    trap 'echo "ssh: a command cannot be signalled; it continues on $INPUT_HOST unless it ends within kill_grace" >&2; wait; exit 143' TERM
    wait $! || status=$?
    check_connection
    exit "$status"
  fi

  for index in $INPUT_FILES; do
    variable=INPUT_FILES__$index file=${!variable%/}
    [ -e "$file" ] || fail "there is no file '$file'; steps share files only in a workspace"
    [ ! -e "$_private/sent/files/${file##*/}" ] || fail "two files are named '${file##*/}'"
    [[ $file == /* ]] || file=$PWD/$file
    ln -s "$file" "$_private/sent/files/"
  done
  archive_bytes=0
  : >"$_private/archive"
  if [ -n "$INPUT_FILES" ] || [ -e "$_private/sent/parameters" ]; then
    tar -chf "$_private/archive" -C "$_private/sent" .
    archive_bytes=$(($(wc -c <"$_private/archive")))
  fi
  # A value must not lead to the directory above the one that was meant.
  [[ /$INPUT_DIRECTORY/ != */../* && $INPUT_DIRECTORY/ != ?*//* ]] || fail "the directory '$INPUT_DIRECTORY' has '..' or an empty part; a reference in it must not be empty or end with '/'"

  # The other host runs this under any POSIX shell. Without a terminal, sshd signals nothing, so the input carries the events:
  # "alive" every second, "stop" for SIGTERM, and its end for SIGKILL.
  supervisor() {
    cat <<'END_OF_SUPERVISOR'
  command -v awk >/dev/null || { echo 'ssh: awk is not on the PATH of the other host' >&2; exit 1; }
  _top=$(mktemp -d) && cd "$_top" && mkdir files && mkfifo events || exit 1
  trap 'cd /; rm -rf "$_top"' EXIT
  trap : TERM HUP PIPE
  if [ "$_bytes" != 0 ]; then head -c "$_bytes" | tar -xof - || exit 1; fi
  cat >script <<END
  $_script
  END
  exec 3<&0 4<>events </dev/null

  # One build of BusyBox searches only up to the first NUL without this option, and another does not have it.
  _nul=
  if echo a | grep -qz a 2>/dev/null; then _nul=-z; fi

  # The script's processes are the descendants of this shell, of the orphans in its session, and of all that have its variable.
  processes() {
    if [ -e /proc/self/stat ]; then
      grep -lsF $_nul "ESCAPEMENT_TEMP_DIR=$_top/" /proc/[0-9]*/environ
      cat /proc/[0-9]*/stat
    else
      ps -A -o pid= -o state= -o ppid= -o pgid= -o pgid=
    fi 2>/dev/null | awk -v shell=$$ -v watcher="$watcher" '
      /^\/proc/ { split($0, path, "/"); marked[path[3]] = 1; next }
      { sub(/\(.*\)/, "") }
      $2 !~ /^Z/ { parent[$1] = $3; if ($5 == shell) marked[$1] = 1 }
      END {
        marked[shell] = 1
        for (pid in parent) {
          found = depth = 0
          for (at = pid; (at in parent) && at != watcher && depth++ < 1000; at = parent[at]) if (at in marked) found = 1
          if (found && at != watcher && pid != shell) print pid
        }
      }'
  }

  (
    trap '' TERM HUP PIPE
    watcher=$(exec sh -c 'echo $PPID')
    (while read -r event; do echo "$event"; done; echo kill) <&3 >&4 2>/dev/null &
    helpers=$!
    (while sleep 1; do echo tick; done) >&4 2>/dev/null &
    helpers="$helpers $!"
    phase=running ended= silent=0 lingered=0
    while read -r event <&4; do
      case $event in
        alive) silent=0; continue ;;
        tick) silent=$((silent + 1)); [ -z "$ended" ] || lingered=$((lingered + 1)) ;;
        stop) [ $phase != running ] || { phase=stopping; kill -s TERM $(processes) 2>/dev/null; } ;;
        ended) ended=yes ;;
      esac
      if [ "$event" = kill ] || [ $silent -gt 30 ]; then phase=killing; fi
      [ -n "$ended" ] || [ $phase = killing ] || continue

      left=$(processes)
      # A process shows no variables during its exec.
      [ -n "$left" ] || { sleep 0.2 2>/dev/null || sleep 1; left=$(processes); }
      if [ -z "$left" ]; then [ -z "$ended" ] && continue; break; fi
      if [ $phase = running ] && [ $lingered -gt 5 ]; then
        echo 'ssh: killing the processes that the script has left behind:' $left >&2
        phase=killing
      fi
      [ $phase != killing ] || kill -s KILL $left 2>/dev/null
    done
    kill -s KILL $helpers 2>/dev/null
  ) >/dev/null &
  _watcher=$!

  if [ "${_script#\#!}" != "$_script" ]; then chmod u+x script; set -- "$_top/script"
  elif bash -O inherit_errexit -c : 2>/dev/null; then set -- "$(command -v bash)" -euo pipefail -O inherit_errexit "$_top/script"
  elif command -v bash >/dev/null; then set -- "$(command -v bash)" -euo pipefail "$_top/script"
  else set -- "$(command -v sh)" -eu "$_top/script"; fi
  (
    eval "$_variables"
    export ESCAPEMENT_TEMP_DIR="$_top/files"
    case $_directory in
      '' | .) _directory=$_top/files ;;
      /*) ;;
      '~' | '~/'*) _directory=$HOME${_directory#?} ;;
      *) _directory=$_top/files/$_directory ;;
    esac
    cd "$_directory" 2>/dev/null || { echo "ssh: cannot enter the directory $_directory on the other host" >&2; exit 1; }
    exec "$@" 3<&- 4<&-
  )
  _status=$?
  trap '' TERM HUP PIPE
  echo ended >&4
  wait $_watcher
  exit $_status
  END_OF_SUPERVISOR
  }

  # It is sent as one line, because `read` is the only way to take a part of the input and leave the rest.
  remote=$(
    echo "_bytes=$archive_bytes _directory=$(quoted "$INPUT_DIRECTORY") _script=$(quoted "$INPUT_SCRIPT")"
    echo "_variables=$(quoted "$(cat "$_private/variables")")"
    supervisor
  )
  remote=$(quoted "$remote")
  line_feed="'\"\$_n\"'"
  remote="_n=\$(echo; echo .); _n=\${_n%.}; eval ${remote//$'\n'/$line_feed}"

  # The rest of kill_grace is for the other host to confirm that everything has ended. If the connection is silent, that
  # host kills the script 30 seconds after the last "alive", which is still before this step is killed.
  grace=$((${ESCAPEMENT_KILL_GRACE_MS-0} / 1000))
  grace=$((grace > 35 ? grace - 35 : 0))
  mkfifo "$_private/events"
  exec 4<>"$_private/events"

  # Nothing is sent before our shell has answered, because a forced command would get it instead.
  send() {
    trap 'echo stop >&4' TERM
    event=
    for ((waited = 0; waited < 120; waited++)); do
      if read -r -t 1 event <&4; then break; fi
    done
    [ "$event" = ready ] || return 0
    : >"$_private/started"
    printf '%s\n' "$remote"
    cat "$_private/archive" || return 0

    remaining=-1
    while ((remaining-- != 0)) && echo alive; do
      read -r -t 1 event <&4 || continue
      [ "$event" = stop ] || break
      echo stop
      remaining=$grace
    done
  }

  connect() {
    # shellcheck disable=SC2016 # The other host expands it.
    ssh "${options[@]}" -- "$INPUT_HOST" 'exec sh -c '\''echo escapement-ready; IFS= read -r line && eval "$line"'\' 4>&- || status=$?
    echo "$status" >"$_private/status"
    echo closed >&4
  }

  # A login shell may print something first.
  receive() {
    while IFS= read -r line; do
      if [[ $line == *escapement-ready ]]; then
        echo ready >&4
        exec cat
      fi
      printf '%s\n' "$line"
    done
    printf %s "$line"
  }

  # The connection must outlive SIGTERM.
  trap '' TERM
  send 2>/dev/null | connect | receive || true
  status=$(cat "$_private/status")
  check_connection
  [ -e "$_private/started" ] || fail "$INPUT_HOST has not started the script; if the key has a forced command, use the input command"
  exit "$status"
