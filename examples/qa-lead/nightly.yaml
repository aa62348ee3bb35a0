vars: {folder: /srv/shop}
pools:
- {name: test-shop, capacity: 1}
tasks:
- name: nightly
  kind: test_execution
  trigger: {type: cron, expression: "0 2 * * *", timezone: Europe/Berlin}
  resources: {test-shop: 1}
  steps:
  - name: prepare
    script: echo loaded the test data
  - name: test
    matrix: {shop: [staging, production]}
    max_parallel: 1
    retry: 2
    directory: "{{vars.folder}}"
    script: .venv/bin/pytest -q tests --junitxml=report.xml
    junit: report.xml
  finally:
  - name: clean-up
    script: echo released the test shop
