# The files stand for a database, and for the replica from which the dump is taken.
vars: {folder: /srv/shop}
tasks:
- name: dump
  trigger: {type: cron, expression: "0 2 * * *"}
  directory: "{{vars.folder}}"
  script: |
    cat replica > dump.sql
    bytes=$(wc -c < dump.sql)
    echo "bytes=$bytes" >> "$ESCAPEMENT_RESULT_FILE"
- name: repair
  # `opened` leaves out the reminders of an alert that is still raised.
  trigger: {type: event, name: dump.suspect, filter: "event.payload.phase == 'opened'"}
  directory: "{{vars.folder}}"
  steps:
  - {name: resync, script: cp primary replica}
  - {name: dump, call: {task: dump}}
  - {name: verify, script: grep -q 'dump complete' dump.sql}
alerts:
- {name: dump-size, figure: result, pointer: /bytes, tasks: {names: [dump]}}
notifications:
- name: start-repair
  events: [AlertRaised]
  tasks: {names: [dump]}
  channel: {type: event, event: dump.suspect}
- name: on-call
  events: [TaskFailed, TaskTimedOut, TaskLost, TaskRecovered]
  tasks: {names: [dump, repair]}
  # It stands for mail, Slack or PagerDuty.
  channel: {type: program, program: /bin/sh, args: [-c, 'echo "$NOTIFICATION_TITLE" >> "$0"', "{{vars.folder}}/pages.txt"]}
