description: |
  Runs SQL on PostgreSQL, MySQL, MariaDB or SQLite, and stops at the first error.
  The host needs `psql`, `mysql` or `mariadb`, or `sqlite3` 3.33 or later. At most one statement may return rows.
  The step's result has their `count`, and without `csv` or `json` also the `rows`, each as an object. Those must fit in a result, which usually has 16 KiB.
  A value there is `null`, a number if its text is one, or else text. The step commits only after it has stored the rows.
  A `commit` among the statements ends its transaction early, and so does a change of the schema in MySQL.
inputs:
  url:
    type: string
    minLength: 1
    literal: true
    description: "`postgres://USER:PASSWORD@HOST/DATABASE`, `mysql://…` or `sqlite:PATH`. Only `sqlite:PATH?mode=rwc` creates a missing file. The query of a MySQL URL has options of the client, such as `ssl-ca=FILE`"
  database: {type: string, default: "", description: The database or path that replaces the one in the URL}
  query: {type: string, default: "", literal: true, description: The statements}
  file: {type: string, default: "", literal: true, description: "The path of a file with them, in place of `query`"}
  parameters: {type: object, default: {}, description: "Values, which are text. The statements read them as `:'name'` in PostgreSQL, `@name` in MySQL and `:name` in SQLite"}
  transaction: {type: boolean, default: true, description: Whether all statements run in one transaction}
  csv: {type: string, default: "", description: "The path of a file for the rows, with a header. Without rows, only PostgreSQL writes the header"}
  json: {type: string, default: "", description: "The path of a file for the `rows` and their `count`, in place of `csv`. It keeps nulls and numbers"}
one_of: [query, file]
script: |
  fail() { printf 'sql: %s\n' "$1" >&2; exit 1; }
  need() { command -v "$1" >/dev/null || fail "$1 is not on the PATH of this host"; }
  # Sets a variable to a part of a URL, without its percent-encoding.
  decode() { local text=${2//\\/\\\\}; printf -v "$1" %b "${text//%/\\x}"; }
  hex() { printf %s "$1" | od -An -v -tx1 | tr -d ' \n'; }

  private=$(mktemp -d "$ESCAPEMENT_TEMP_DIR/sql.XXXXXX")
  # It marks places in a client's output, and no data can contain it.
  mark=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
  statements=$INPUT_FILE
  if [[ -n $INPUT_QUERY && -z $INPUT_FILE ]]; then
    statements=$private/query
    printf '%s\n' "$INPUT_QUERY" >"$statements"
  elif [[ -n $INPUT_QUERY || -z $INPUT_FILE ]]; then
    fail 'expected either query or file'
  fi
  [[ -f $statements && -r $statements ]] || fail "cannot read the file '$statements'"
  [[ -z $INPUT_CSV || -z $INPUT_JSON ]] || fail 'expected only one of csv and json'
  begin='BEGIN;' commit='COMMIT;'
  [ "$INPUT_TRANSACTION" = true ] || begin='' commit=''

  # Sets `scheme`, `user`, `password`, `server`, `database` and `options`.
  read_url() {
    local form='^([a-z]+)://(([^:@/]*)(:([^/]*))?@)?([^/?@]*)(/([^?]*))?(\?(.*))?$'
    [[ $INPUT_URL =~ $form ]] || fail 'url: expected SCHEME://USER:PASSWORD@HOST/DATABASE; write / in a password as %2F'
    local parts=("${BASH_REMATCH[@]}")
    scheme=${parts[1]} user=${parts[3]} server=${parts[6]} database=${parts[8]} options=()
    [ -z "$INPUT_DATABASE" ] || database=$(hex "$INPUT_DATABASE" | sed 's/../%&/g')
    decode password "${parts[5]}"
    IFS='&' read -ra parts <<<"${parts[10]}"
    for option in "${parts[@]}"; do
      if [[ $option == password=* ]]; then decode password "${option#*=}"; else options+=("$option"); fi
    done
  }

  # MySQL and SQLite read a misspelt name as NULL.
  check_use() {
    for name in $INPUT_PARAMETERS; do
      grep -Eq "$1$name([^A-Za-z0-9_]|\$)" "$statements" || fail "no statement has the parameter $1$name"
    done
  }

  # For each kind of database, one function sets the `client`, and one prints its input, which ends by printing the mark.
  # Passwords are in the environment and values in a pipe, so that neither is on a command line.
  prepare_postgresql() {
    need psql
    read_url
    [ -z "$password" ] || export PGPASSWORD=$password
    local query
    query=$(IFS='&'; echo "${options[*]}")
    export PGCLIENTENCODING=${PGCLIENTENCODING-UTF8}
    client=(psql --no-psqlrc --no-password --quiet --no-align --set ON_ERROR_STOP=1 --set "$mark=$statements"
      --pset "title=$mark:title" --pset "null=$mark:null" --field-separator "$mark," --record-separator "$mark;"$'\n'
      --dbname "$scheme://${user:+$user@}$server/$database${query:+?$query}")
  }

  postgresql_input() {
    for name in $INPUT_PARAMETERS; do
      variable=INPUT_PARAMETERS__$name value=${!variable//\\/\\\\}
      value=${value//\'/\'\'} value=${value//$'\n'/\\n}
      printf '%s\n' "\\set $name '${value//$'\r'/\\r}'"
    done
    printf '%s\n' "$begin" "\\include :$mark" "\\echo $mark:end"
  }

  prepare_mysql() {
    client=(mariadb)
    command -v mariadb >/dev/null || client=(mysql)
    need "${client[0]}"
    read_url
    check_use @
    [ -z "$password" ] || export MYSQL_PWD=$password
    decode user "$user"
    decode database "$database"
    client+=(--default-character-set=utf8mb4)
    # Without a protocol, `localhost` would mean a socket, whatever the port.
    [[ ! $server =~ :([0-9]+)$ ]] || client+=(--protocol=tcp "--port=${BASH_REMATCH[1]}") server=${server%:*}
    client+=(${server:+"--host=${server//[][]/}"} ${user:+"--user=$user"} ${database:+"--database=$database"})
    for option in "${options[@]}"; do
      decode option "$option"
      client+=("--$option")
    done
    # The statements may have chosen another delimiter.
    commit=${commit:+'COMMIT\g'}
    # MySQL's newer clients know `\g` only with this option, and the others refuse it.
    [[ $("${client[0]}" --help) != *--commands* ]] || client+=(--commands)
    client+=(--batch --xml --unbuffered --skip-force --skip-reconnect)
  }

  mysql_input() {
    # Unlike a literal, a variable keeps its collation, which must be that of the columns.
    printf "SET collation_connection = IF(@@character_set_database = 'utf8mb4', @@collation_database, @@collation_connection); "
    for name in $INPUT_PARAMETERS; do
      variable=INPUT_PARAMETERS__$name
      printf "SET @%s = CAST(_utf8mb4 X'%s' AS CHAR); " "$name" "$(hex "${!variable}")"
    done
    printf %s "${begin:+SET autocommit = 0; }"
    sed $'1s/^\xef\xbb\xbf//' "$statements"
    # These comments turn a quote or a comment that was left open into an error. It would swallow the mark.
    printf '\n-- %s (' "'" '"' '`' '*/'
    printf '\n\\g\nSELECT 1 AS "%s"\\g\n' "$mark:end"
  }

  prepare_sqlite() {
    need sqlite3
    check_use :
    local path=${INPUT_URL#sqlite:}
    path=${path%'?mode=rwc'}
    path=${INPUT_DATABASE:-${path#//}}
    [[ $path == /* ]] || path=./$path
    # SQLite would create an empty database, and a backup or a check of that succeeds.
    [[ -e $path || $INPUT_URL == *'?mode=rwc' ]] || fail "there is no database '$path'; to create it, end the URL with ?mode=rwc"
    client=(sqlite3 -init /dev/null -batch -bail -json -cmd '.timeout 10000' -cmd '.parameter init' "$path")
  }

  sqlite_input() {
    for name in $INPUT_PARAMETERS; do
      variable=INPUT_PARAMETERS__$name
      printf "INSERT INTO temp.sqlite_parameters VALUES (':%s', CAST(X'%s' AS TEXT));\n" "$name" "$(hex "${!variable}")"
    done
    local path=${statements//\\/\\\\}
    printf '%s\n' "$begin" ".read \"${path//\"/\\\"}\"" ".print $mark:end"
  }

  # Reads a client's output, and writes the result, and the CSV file if there is one.
  store_rows() {
    LC_ALL=C awk -v kind="$kind" -v mark="$mark" '
      function escaped(text,    result, i, letter) {
        if (text !~ /[\001-\037"\\]/) return text
        for (i = 1; i <= length(text); i++) {
          letter = substr(text, i, 1)
          result = result (letter in escapes ? escapes[letter] : letter)
        }
        return result
      }
      function as_json(text) {
        if (text == null) return "null"
        if (length(text) <= 15 && text ~ /^(0|-?[1-9][0-9]*|-?(0|[1-9][0-9]*)\.[0-9]*[1-9])$/) return text
        return "\"" escaped(text) "\""
      }
      function write_csv(texts,    i, text) {
        for (i = 1; i <= columns; i++) {
          text = texts[i]
          if (text == null) text = ""
          else if (text == "" || text ~ /[",\r\n]/) { gsub(/"/, "\"\"", text); text = "\"" text "\"" }
          printf "%s%s", text, (i < columns ? "," : "\n") >csv
        }
      }
      function begin_rows() {
        if (!has_begun++) return
        print "sql: more than one statement has returned rows" >"/dev/stderr"
        exit 1
      }
      function write_header() { if (!has_header++ && csv != "") write_csv(names) }
      function write_row(    i) {
        write_header()
        count++
        if (csv != "") write_csv(values)
        for (i = 1; csv == "" && i <= columns; i++)
          printf "%s\"%s\":%s%s", (i > 1 ? "," : count > 1 ? ",{" : "{"), escaped(names[i]), as_json(values[i]), (i == columns ? "}" : "")
      }
      function from_xml(text) {
        gsub(/&lt;/, "<", text); gsub(/&gt;/, ">", text); gsub(/&quot;/, "\"", text); gsub(/&amp;/, "\\&", text)
        return text
      }
      function from_json(text,    result, at, code) {
        if (text !~ /^"/) return text == "null" ? null : text
        for (text = substr(text, 2, length(text) - 2); at = index(text, "\\"); text = substr(text, at + length(code))) {
          code = substr(text, at, substr(text, at + 1, 1) == "u" ? 6 : 2)
          result = result substr(text, 1, at - 1) (code in letters ? letters[code] : code)
        }
        return result text
      }
      BEGIN {
        csv = ENVIRON["INPUT_CSV"]
        null = mark ":null"
        for (i = 1; i < 32; i++) escapes[sprintf("%c", i)] = sprintf("\\u%04x", i)
        escapes["\""] = "\\\""
        escapes["\\"] = "\\\\"
        for (letter in escapes) letters[escapes[letter]] = letter
        for (i = 1; i <= 5; i++) letters["\\" substr("bfnrt", i, 1)] = substr("\b\f\n\r\t", i, 1)
        if (kind == "mysql") RS = "<"
        printf "{%s", (csv == "" ? "\"rows\":[" : "")
      }
      index($0, mark ":end") { exit }

      kind == "postgresql" && !has_begun && !index($0, mark) { print >"/dev/stderr"; next }
      kind == "postgresql" {
        record = record $0 "\n"
        if (!sub(mark ";\n$", "", record)) next
        if (index(record, mark ":title")) begin_rows()
        else if (!has_header) { columns = split(record, names, mark ","); write_header() }
        else { split(record, values, mark ","); write_row() }
        record = ""
      }
      kind == "mysql" && /^resultset / { begin_rows() }
      kind == "mysql" && /^row>/ { columns = 0 }
      kind == "mysql" && match($0, /^field name="[^"]*"/) {
        names[++columns] = from_xml(substr($0, 13, RLENGTH - 13))
        values[columns] = substr($0, RLENGTH + 1, 1) == ">" ? from_xml(substr($0, RLENGTH + 2)) : null
      }
      kind == "mysql" && /^\/row>/ { write_row() }
      kind == "sqlite" && /^\[?\{"/ {
        if (/^\[/) begin_rows()
        rest = substr($0, index($0, "{") + 1)
        for (i = 0; match(rest, /^("([^"\\]|\\.)*"|[^,:}"]+)[:,}]/); rest = substr(rest, RLENGTH + 1)) {
          text = from_json(substr(rest, 1, RLENGTH - 1))
          if (i++ % 2) values[columns] = text; else names[columns = (i + 1) / 2] = text
        }
        write_row()
      }
      END {
        # What psql printed after the rows, except their number.
        printf "%s", substr(record, index(record, "\n") + 1) >"/dev/stderr"
        printf "%s\"count\":%d}\n", (csv == "" ? "]," : ""), count
      }
    ' "$private/output" >"$private/result"
  }

  case $INPUT_URL in
    postgres://* | postgresql://*) kind=postgresql && prepare_postgresql ;;
    mysql://* | mariadb://*) kind=mysql && prepare_mysql ;;
    sqlite:*) kind=sqlite && prepare_sqlite ;;
    *) fail 'url: expected one that begins with postgres://, mysql:// or sqlite:' ;;
  esac
  [ -z "$INPUT_CSV" ] || : >"$INPUT_CSV"

  # A failure after the commit would make a retry repeat the statements, so the client waits until the rows are stored.
  mkfifo "$private/decision"
  exec 3<>"$private/decision"
  {
    case $kind in postgresql) postgresql_input ;; mysql) mysql_input ;; sqlite) sqlite_input ;; esac
    read -r decision <&3
    printf '%s\n' "$decision"
  } | "${client[@]}" | {
    # If its input ends without a commit, the transaction is rolled back.
    trap 'echo >&3; cat >/dev/null' EXIT
    sed "/$mark:end/q" >"$private/output"
    grep -q "$mark:end" "$private/output" || fail 'stopped before the end of the statements'
    store_rows
    if [ -n "$INPUT_JSON" ]; then
      mv "$private/result" "$INPUT_JSON"
      tail -c 32 "$INPUT_JSON" | LC_ALL=C sed 's/.*"count"/{"count"/' >"$private/result"
    fi
    bytes=$(wc -c <"$private/result")
    [ "$bytes" -le "$ESCAPEMENT_RESULT_BYTES_MAX" ] ||
      fail "the rows exceed the $ESCAPEMENT_RESULT_BYTES_MAX bytes of a result; set csv or json to write them to a file"
    cp "$private/result" "$ESCAPEMENT_RESULT_FILE"
    printf '%s\n' "$commit" >&3
  }
  result=$(tail -c 32 "$private/result")
  echo "rows: $(tr -cd 0-9 <<<"${result##*:}")"
