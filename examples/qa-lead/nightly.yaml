pools:
- {name: test-shop, capacity: 1}
tasks:
- name: nightly
  kind: test_execution
  trigger: {type: cron, expression: "0 2 * * *", timezone: Europe/Berlin}
  resources: {test-shop: 1}
  steps:
    prepare:
      action: {type: process, shell: echo loaded the test data}
    test:
      needs: [prepare]
      matrix: {shop: [staging, production]}
      max_parallel: 1
      retry: {max_attempts: 2, initial_delay: 1s}
      action:
        type: process
        directory: /srv/shop
        program: /srv/shop/.venv/bin/pytest
        args: [-q, tests, --junitxml=report.xml]
        env: {SHOP: "{{matrix.shop}}"}
        junit: report.xml
  finally:
    clean-up:
      action: {type: process, shell: echo released the test shop}
