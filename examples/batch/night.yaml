# A night's batch: two loads, a settlement of both, and statements that wait for it.
vars: {folder: /srv/batch, pause: 1m}
tasks:
- name: prices
  trigger: {type: cron, expression: "0 22 * * *", timezone: Europe/Berlin}
  directory: "{{vars.folder}}"
  steps:
  - name: delivered
    uses: copy
    with:
      from: prices-{{run.business_date}}.txt
      to: loaded-prices-{{run.business_date}}.txt
      stable_for: "{{vars.pause}}"
    poll: {every: "{{vars.pause}}", within: 6h}
- name: orders
  description: Runs after midnight, for the day before
  trigger: {type: cron, expression: "30 1 * * *", timezone: Europe/Berlin, day_starts_at: "07:00"}
  script: echo count=3 >> "$ESCAPEMENT_RESULT_FILE"
- name: settle
  trigger: {type: after, tasks: [prices, orders], by: date}
  deadline: "06:00"
  directory: "{{vars.folder}}"
  parameters:
    count: {type: integer, from: /tasks/orders/result/count}
  script: |
    price=$(cat "loaded-prices-$ESCAPEMENT_RUN_BUSINESS_DATE.txt")
    echo "total=$((price * PARAM_COUNT))" >> "$ESCAPEMENT_RESULT_FILE"
- name: statements
  trigger: {type: cron, expression: "0 6 * * *", timezone: Europe/Berlin, day_starts_at: "07:00"}
  directory: "{{vars.folder}}"
  steps:
  - name: settled
    wait: {task: settle, within: 4h}
  - name: send
    env: {TOTAL: "{{steps.settled.result.total}}"}
    script: echo "$ESCAPEMENT_RUN_BUSINESS_DATE total $TOTAL" >> statements.txt
