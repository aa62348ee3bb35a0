description: |
  Copies files to or from a folder, an SFTP server or an S3 bucket.
  A file gets its name only when all files have been copied, and replaces an existing one. The step fails if there is no file, or if one changes during the copy.
  SFTP needs `ssh` on the host.
inputs:
  from:
    type: string
    minLength: 1
    not: {pattern: '^[^/]*:|^~(/|$)'}
    expected: "a path without `~` or a server, which belongs in `from_server`; write `./` before a name with `:`"
    description: "The path of a file. Its last part can have the wildcards `*` and `?`"
  to:
    type: string
    minLength: 1
    not: {pattern: '^[^/]*:|^~(/|$)|[*?]'}
    expected: "a path without wildcards, `~` or a server, which belongs in `to_server`; write `./` before a name with `:`"
    description: "The path of the copy, or a folder if it ends with `/`. Missing folders are created"
  from_server:
    type: string
    default: ""
    literal: true
    pattern: '^((sftp|s3)://[^/?#]+/?(\?.*)?)?$'
    expected: "`sftp://USER@HOST:PORT` or `s3://BUCKET`, without a path"
    description: "The server that has `from`: `sftp://USER@HOST:PORT`, or `s3://BUCKET` with an optional `?region=REGION&endpoint=URL`. Without it, the path is on the job's host"
  to_server:
    type: string
    default: ""
    literal: true
    pattern: '^((sftp|s3)://[^/?#]+/?(\?.*)?)?$'
    expected: "`sftp://USER@HOST:PORT` or `s3://BUCKET`, without a path"
    description: "The server that has `to`, in the same form. A step can have only one server"
  stable_for: {type: string, default: "", description: "A duration such as `1m`. The step waits until the files have not changed for this long. A step with `poll` needs it"}
  key: {type: string, default: "", credential: true, description: "For SFTP, a private key without a passphrase, as `{{secrets.NAME}}`. Without it and `password`, the keys of the job's user"}
  password: {type: string, default: "", credential: true, description: "For SFTP, the user's password, as `{{secrets.NAME}}`"}
  known_hosts: {type: string, default: "", description: "For SFTP, the accepted host keys, as `ssh-keyscan HOST` prints them. Without it, those of the job's user"}
  access_key_id: {type: string, default: "", description: "For S3. Without it, the credentials are the `AWS_…` variables of the step's `env`"}
  secret_access_key: {type: string, default: "", credential: true, description: "For S3, the secret of `access_key_id`, as `{{secrets.NAME}}`"}
