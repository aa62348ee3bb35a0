# Fails the job if a command of its last pipeline fails. Status 141 only means that a reader, such as head, has stopped.
trap 'exit 1' USR1
check_status() { code=$?; case $code in 0 | 141) ;; *) echo "a command in the pipeline exited with $code" >&2; kill -USR1 $$ ;; esac; }
(
