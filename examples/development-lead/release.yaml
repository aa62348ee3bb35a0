# The scripts stand for a build, a test suite and a deployment.
name: release
trigger: {type: event, name: push, filter: {/ref: refs/heads/main}}
overlap: queue_all
title: "{{parameters.commit}}"
parameters:
  commit: {type: string, from: /event/payload/after}
steps:
  build:
    action:
      type: process
      env: {COMMIT: "{{parameters.commit}}"}
      shell: echo "shop at $COMMIT" > shop.txt
      artifacts: [shop.txt]
  test:
    needs: [build]
    matrix: {suite: [api, browser]}
    action: {type: process, shell: grep shop "$ESCAPEMENT_ARTIFACTS/build/shop.txt"}
  approve:
    needs: [test]
    approval: {role: operator, not_requester: true, expires: 1d}
  deploy:
    needs: [approve]
    action: {type: process, shell: echo "deployed $(cat "$ESCAPEMENT_ARTIFACTS/build/shop.txt")"}
finally:
  report:
    action:
      type: process
      env: {STATUS: "{{steps.deploy.status}}"}
      shell: echo "deployment $STATUS"
