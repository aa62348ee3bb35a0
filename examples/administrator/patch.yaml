name: patch
labels: {job: patch}
trigger: {type: manual}
parameters:
  package: {type: string, enum: [nginx, openssl]}
hosts:
  match: {role: web}
  run: each
  batch: [1]
  stop_after_failures: 1
action:
  type: process
  env: {PACKAGE: "{{parameters.package}}", HOST: "{{matrix.host}}"}
  # Stands for a package manager. On web-2, the upgrade of nginx fails.
  shell: |
    set -e
    if [ "$HOST $PACKAGE" = "web-2 nginx" ]; then echo "no space left on device" >&2; exit 1; fi
    echo "upgraded $PACKAGE on $HOST"
