name: backup
vars: {project: /srv/shop}
trigger: {type: cron, expression: "0 2 * * *", timezone: Europe/Berlin}
retry: 3
directory: "{{vars.project}}"
env: {FILE: "backups/docs-{{run.date}}.tar.gz"}
script: |
  mkdir -p backups
  tar -czf "$FILE" docs
  find backups -name 'docs-*.tar.gz' -mtime +14 -delete
  echo "wrote $FILE"
