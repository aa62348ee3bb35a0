# The items of `escapement dev --demo`, in the format of `escapement apply`. Predecessors come first.
#
# Scripts use only shell builtins and `sleep`, and write only to their attempt's temporary directory. Settings
# have no labels, so their names mark them, and they cover only the demo's tasks. `src/runtime/demo/history.rs`
# has the earlier values of some variables, with which their tasks succeeded.

calendars:
- name: demo-holidays
  description: "Demo: public holidays, on which no invoices are sent."
  timezone: Europe/Berlin
  days: ["01-01", "05-01", "12-25", "12-26"]

pools:
- {name: demo-database, capacity: 3}

limits:
- {kind: queue, name: demo-transcode, max_concurrent: 2}

notifications:
- name: demo-on-call
  tasks: {labels: {demo: "true"}}
  channel: {type: event, event: demo-incident}

alerts:
- name: demo-billing-failures
  figure: failure_rate
  limit: 0.2
  at_least: 2
  tasks: {labels: {demo: "true", team: billing}}

tasks:
- name: check-storefront
  description: "Demo: a frequent check that succeeds."
  labels: {demo: "true", team: ops}
  trigger: {type: interval, every: 10m}
  keep_executions: 7d
  action:
    type: process
    shell: |
      set -e
      for page in / /search /cart /checkout; do echo "GET $page: 200 OK"; done
      sleep 1

- name: backup-database
  description: "Demo: holds a share of a pool, and starts verify-backup when it succeeds."
  labels: {demo: "true", team: ops}
  kind: maintenance
  trigger: {type: cron, expression: "30 2 * * *", timezone: Europe/Berlin}
  resources: {demo-database: 1}
  action:
    type: process
    shell: |
      set -e
      for table in customers orders products invoices; do echo "dumping $table"; sleep 1; done
      echo '{"tables": 4}' > "$ESCAPEMENT_RESULT_FILE"

- name: verify-backup
  description: "Demo: the second task of a chain."
  labels: {demo: "true", team: ops}
  kind: maintenance
  trigger: {type: after, tasks: [backup-database]}
  overlap: queue_all
  action:
    type: process
    shell: |
      set -e
      echo "restoring into a scratch database"
      sleep 2
      echo "all checksums match"

- name: import-orders
  description: "Demo: fails since its last change, with the error at the end of a long log."
  labels: {demo: "true", team: data}
  trigger: {type: cron, expression: "15 * * * *"}
  keep_executions: 7d
  action:
    type: process
    env: {ORDERS: all}
    shell: |
      set -e
      if [ "$ORDERS" = new ]; then sleep 1; echo "imported the orders of the last hour"; exit; fi
      row=1
      while [ "$row" -le 5000 ]; do
        case $row in
          *750) echo "warning: row $row has no postcode; using the billing address" ;;
          *) echo "row $row: imported order $((48000 + row))" ;;
        esac
        row=$((row + 1))
      done
      sleep 1
      echo 'error: row 5001: unknown currency "EURO"' >&2
      exit 1

- name: send-invoices
  description: "Demo: fails in all three attempts, which raises an alert. It does not run on holidays."
  labels: {demo: "true", team: billing}
  trigger: {type: cron, expression: "0 9 * * 1-5", timezone: Europe/Berlin}
  calendars: [demo-holidays]
  retry: {max_attempts: 3, initial_delay: 1s}
  action:
    type: process
    env: {MAIL_USER: billing}
    shell: |
      set -e
      echo "rendered 128 invoices"
      if [ "$MAIL_USER" = invoices ]; then sleep 3; echo "sent 128 invoices"; exit; fi
      echo "error: the mail server rejected the password of $MAIL_USER (535)" >&2
      exit 77

- name: sync-exchange-rates
  description: "Demo: fails once, and succeeds when it is retried."
  labels: {demo: "true", team: billing}
  trigger: {type: interval, every: 30m}
  retry: {max_attempts: 3, initial_delay: 2s}
  action:
    type: process
    env: {PLAN: free}
    shell: |
      set -e
      echo "fetching exchange rates"
      if [ "$PLAN $ESCAPEMENT_ATTEMPT" = "free 1" ]; then echo "error: 429 Too Many Requests" >&2; exit 75; fi
      echo "updated 31 currencies"

- name: rebuild-search-index
  description: "Demo: runs for almost ten minutes, with live output."
  labels: {demo: "true", team: data}
  kind: maintenance
  trigger: {type: cron, expression: "0 * * * *"}
  overlap: queue_one
  timeout: 20m
  resources: {demo-database: 1}
  action:
    type: process
    shell: |
      set -e
      batch=1
      while [ "$batch" -le 145 ]; do
        echo "batch $batch of 145: $((batch * 1000)) products indexed"
        batch=$((batch + 1))
        sleep 4
      done

- name: sales-report
  description: "Demo: starts late, because it needs the whole pool. Try `escapement why sales-report`."
  labels: {demo: "true", team: data}
  trigger: {type: cron, expression: "5 6 * * *"}
  overlap: queue_one
  resources: {demo-database: 3}
  action:
    type: process
    shell: |
      set -e
      sleep 8
      echo "1204 orders in 14 countries"

- name: patch-hosts
  description: "Demo: a rollout that fails on the second host."
  labels: {demo: "true", team: ops}
  kind: maintenance
  trigger: {type: manual}
  hosts: {match: {demo: "true"}, run: each, batch: [1]}
  action:
    type: process
    env: {HOST: "{{matrix.host}}"}
    shell: |
      set -e
      echo "downloading nginx"
      sleep 1
      if [ "$HOST" = demo-web-2 ]; then echo "error: no space left on device" >&2; exit 1; fi
      echo "upgraded nginx on $HOST"

- name: transcode-videos
  description: "Demo: waits in a queue that no worker serves."
  labels: {demo: "true", team: web}
  trigger: {type: manual}
  action: {type: queue, queue: demo-transcode, payload: {video: spring-collection.mov, height: 1080}}

- name: send-newsletter
  description: "Demo: paused until you resume it."
  labels: {demo: "true", team: web}
  state: paused
  trigger: {type: cron, expression: "0 10 * * 4", timezone: America/New_York}
  action: {type: process, shell: echo "sent the newsletter to 8214 subscribers"}

- name: release-shop
  description: "Demo: builds an artifact, tests it in three browsers, and waits for your approval."
  labels: {demo: "true", team: web}
  trigger: {type: manual}
  overlap: allow
  parameters:
    version: {type: string, default: "2.4.0", maxLength: 40, description: The version to release}
  steps:
    build:
      action:
        type: process
        env: {VERSION: "{{parameters.version}}"}
        artifacts: [release-notes.txt]
        shell: |
          set -e
          printf 'building shop %s\n' "$VERSION"
          sleep 1
          printf 'Shop %s (demo)\n' "$VERSION" > release-notes.txt
    lint:
      action: {type: process, shell: echo "checked 214 files"}
    test:
      needs: [build]
      matrix: {browser: [chromium, firefox, webkit]}
      max_parallel: 2
      action:
        type: process
        env: {BROWSER_NAME: "{{matrix.browser}}"}
        shell: |
          set -e
          for suite in cart checkout; do sleep 1; echo "$suite passed in $BROWSER_NAME"; done
    approve:
      needs: [lint, test]
      approval: {role: operator}
    deploy:
      needs: [approve]
      action:
        type: process
        shell: |
          set -e
          read -r release < "$ESCAPEMENT_ARTIFACTS/build/release-notes.txt"
          printf 'deployed %s\n' "$release"

- name: checkout-tests
  description: "Demo: a nightly campaign with JUnit reports. One test is flaky in Firefox, and passes in the second attempt."
  labels: {demo: "true", team: qa}
  kind: test_execution
  trigger: {type: cron, expression: "0 3 * * *", timezone: Europe/Berlin}
  steps:
    prepare:
      action: {type: process, shell: sleep 1 && echo "loaded the test data"}
    test:
      needs: [prepare]
      matrix: {browser: [chromium, firefox]}
      retry: {max_attempts: 2, initial_delay: 1s}
      action:
        type: process
        env: {BROWSER_NAME: "{{matrix.browser}}", FORM_TIMEOUT: "500"}
        junit: report.xml
        shell: |
          set -e
          record() {
            echo "checkout::$1 $2"
            echo "<testcase classname='checkout' name='$1' time='$3'>$4</testcase>" >> report.xml
          }
          echo "<testsuite name='checkout'>" > report.xml
          record adds_to_cart passed 0.08
          record applies_voucher passed 0.12
          record calculates_tax passed 0.03
          record pays_by_invoice passed 0.21
          record ships_abroad skipped 0 "<skipped/>"
          sleep 1
          status=0
          if [ "$BROWSER_NAME $FORM_TIMEOUT $ESCAPEMENT_ATTEMPT" = "firefox 500 1" ]; then
            record pays_by_card FAILED 0.5 "<failure message='the payment form did not load within 500 ms'/>"
            status=1
          else
            record pays_by_card passed 0.34
          fi
          echo "</testsuite>" >> report.xml
          exit "$status"

- name: remind-unpaid-order
  description: "Demo: runs once for each of its timers."
  labels: {demo: "true", team: web}
  trigger: {type: timer}
  parameters:
    order: {type: integer, description: The number of the order}
  action:
    type: process
    env: {ORDER: "{{parameters.order}}"}
    shell: echo "sent a reminder for order $ORDER"

- name: offsite-backup
  description: "Demo: a monitor that was pinged once. It goes down after a day without another ping."
  labels: {demo: "true", team: ops}
  trigger: {type: interval, every: 1d}
  queue_timeout: 15m
  action: {type: queue, queue: pings}

- name: open-ticket
  description: "Demo: runs for each message of the notification demo-on-call."
  labels: {demo: "true", team: ops}
  kind: alert
  trigger: {type: event, name: demo-incident}
  overlap: queue_all
  parameters:
    title: {type: string, from: /event/payload/title, default: Example ticket}
  action:
    type: process
    env: {TITLE: "{{parameters.title}}"}
    shell: |
      printf 'ticket: %s\n' "$TITLE"
