description: |
  Sends one mail, with attachments.
  It needs `curl`. If the server refuses a recipient, nobody gets the mail, and the step fails.
inputs:
  server:
    type: string
    minLength: 1
    literal: true
    description: "`smtps://USER:PASSWORD@HOST` or `smtp://HOST:PORT`, which uses STARTTLS if it is offered. `?tls=` can be `required`, `unverified` or `off`"
  from: {type: string, minLength: 3, description: "The sender, such as `Reports <reports@example.com>`"}
  to: {type: array, minItems: 1, description: "The recipients, each as one address"}
  cc: {type: array, default: [], description: Further recipients}
  subject: {type: string, description: The subject}
  body: {type: string, default: "", description: The text}
  html: {type: boolean, default: false, description: Whether the text is HTML}
  attachments: {type: array, default: [], description: The paths of files}
script: |
  export LC_ALL=C
  fail() { printf 'mail: %s\n' "$1" >&2; exit 1; }
  command -v curl >/dev/null || fail 'curl is not on the PATH of this host'
  message=$ESCAPEMENT_TEMP_DIR/message
  boundary="=_$ESCAPEMENT_EXECUTION_ID"

  # Prints text for a header: as it is, or in the encoded words of RFC 2047.
  encoded() {
    local text=$1 length
    if [[ $text != *[^\ -~]* && $text != *=\?* && ${#text} -le 900 ]]; then
      printf %s "$text"
      return
    fi
    while [ -n "$text" ]; do
      # A word must not end inside a character.
      for ((length = 39; length < 45; length++)); do [[ ${text:length:1} == [$'\x80'-$'\xbf'] ]] || break; done
      printf '=?UTF-8?B?%s?=' "$(printf %s "${text:0:length}" | base64)"
      text=${text:length}
      [ -z "$text" ] || printf '\n '
    done
  }

  # Sets `address` for the envelope, and `mailbox` for a header.
  read_address() {
    local name='' named='^ *"?([^"<>]*[^"<> ])?"? *<([^<>]*)> *$' plain='^[^][:space:][:cntrl:]<>,;"\[]+@[^[:space:][:cntrl:]<>,;"\@]+$'
    address=$2
    if [[ $2 =~ $named ]]; then
      name=${BASH_REMATCH[1]} address=${BASH_REMATCH[2]}
    fi
    [[ $address =~ $plain ]] || fail "$1: expected one address, got '$2'"
    [[ -z $name || $name == *[^\ -~]* ]] || name=\"${name//\\/\\\\}\"
    mailbox=${name:+$(encoded "$name") }\<$address\>
  }

  read_address from "$INPUT_FROM"
  options=(--mail-from "$address")
  {
    printf 'From: %s\n' "$mailbox"
    # Every attempt has the same id, by which mail programs can recognise a repeated message.
    printf 'Message-ID: <%s@%s>\n' "$ESCAPEMENT_EXECUTION_ID" "${address##*@}"
    for header in To Cc; do
      list=INPUT_${header^^} separator="$header: "
      for index in ${!list}; do
        variable=${list}__$index
        read_address "${header,,}" "${!variable}"
        options+=(--mail-rcpt "$address")
        printf '%s%s' "$separator" "$mailbox"
        separator=$',\n '
      done
      [ -z "${!list}" ] || echo
    done
    printf 'Subject: %s\nDate: %s\n' "$(encoded "${INPUT_SUBJECT//[$'\r\n']/ }")" "$(date -R)"
    printf 'Auto-Submitted: auto-generated\nMIME-Version: 1.0\nContent-Type: multipart/mixed; boundary="%s"\n\n' "$boundary"

    type=text/plain
    [ "$INPUT_HTML" != true ] || type=text/html
    printf -- '--%s\nContent-Type: %s; charset=UTF-8\nContent-Transfer-Encoding: base64\n\n' "$boundary" "$type"
    printf '%s\n' "${INPUT_BODY%$'\n'}" | base64

    for index in $INPUT_ATTACHMENTS; do
      variable=INPUT_ATTACHMENTS__$index file=${!variable}
      [[ -f $file && -r $file ]] || fail "cannot read the attachment '$file'; steps share files only in a workspace"
      name=${file##*/} parameter="filename=\"$name\""
      if [[ $name == *[^\ -~]* || $name == *[\"\\]* ]]; then
        parameter="filename*=UTF-8''$(printf %s "$name" | od -An -v -tx1 | tr -d '\n' | tr ' ' %)"
      fi
      printf -- '--%s\nContent-Type: application/octet-stream\nContent-Transfer-Encoding: base64\n' "$boundary"
      printf 'Content-Disposition: attachment; %s\n\n' "$parameter"
      base64 <"$file"
    done
    printf -- '--%s--\n' "$boundary"
  } >"$message"

  url=${INPUT_SERVER%%\?*} query=${INPUT_SERVER#"$url"}
  [[ $url == smtp://* || $url == smtps://* ]] || fail 'server: expected a URL that begins with smtp:// or smtps://'
  # These mean the same as for the mail of notifications, and have the same ports.
  case $query in
    '') options+=(--ssl); [[ $url == smtps://* || $url == *:*:*@* ]] || options+=(--insecure) ;;
    '?tls=required') options+=(--ssl-reqd) port=587 ;;
    '?tls=opportunistic') options+=(--ssl) port=587 ;;
    '?tls=unverified') options+=(--ssl-reqd --insecure) ;;
    '?tls=off') ;;
    *) fail 'server: expected no query, or ?tls= with required, opportunistic, unverified or off' ;;
  esac
  url=${url%/}
  [[ -z ${port-} || $url == smtps://* || $url =~ :[0-9]+$ ]] || url+=:$port

  # The URL has the password, so it is no argument. Without a path, curl would greet the server with the file's name.
  url=${url//\\/\\\\}/$HOSTNAME
  printf 'url = "%s"\n' "${url//\"/\\\"}" |
    curl --disable --config - --globoff --silent --show-error --connect-timeout 30 --crlf --upload-file "$message" "${options[@]}"
  echo "the server has accepted the mail"
