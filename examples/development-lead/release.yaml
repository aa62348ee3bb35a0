# The scripts stand for a build, a test suite and a deployment.
name: release
trigger: {type: event, name: push, filter: "event.payload.ref == 'refs/heads/main'"}
title: "{{parameters.commit}}"
parameters:
  commit: {type: string, from: /event/payload/after}
steps:
- name: build
  script: echo "shop at $PARAM_COMMIT" > shop.txt
  artifacts: [shop.txt]
- name: test
  matrix: {suite: [api, browser]}
  script: grep shop "$ESCAPEMENT_ARTIFACTS/build/shop.txt"
- name: approve
  approval: {role: operator, not_requester: true, expires: 1d}
- name: deploy
  script: |
    build=$(cat "$ESCAPEMENT_ARTIFACTS/build/shop.txt")
    echo "deployed $build"
finally:
- name: report
  env: {STATUS: "{{steps.deploy.status}}"}
  script: echo "deployment $STATUS"
