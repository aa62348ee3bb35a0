name: patch
labels: {job: patch}
parameters:
  package: {type: string, enum: [nginx, openssl]}
hosts: {match: {role: web}, run: each, batch: 1}
# Stands for a package manager. On web-2, the upgrade of nginx fails.
script: |
  if [ "$MATRIX_HOST $PARAM_PACKAGE" = "web-2 nginx" ]; then echo "no space left on device" >&2; exit 1; fi
  echo "upgraded $PARAM_PACKAGE on $MATRIX_HOST"
