name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The tests use Debian's packages, and create namespaces and containers.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
      - name: Restore the third-party crates
        uses: actions/cache@v4
        with:
          path: /var/cache/escapement-ci
          key: crates-rust-1.100-${{ hashFiles('Cargo.lock', '**/Cargo.toml', '.cargo/config.toml', '.ci/setup') }}
          restore-keys: crates-rust-1.100-
      - run: .ci/run
        env:
          ESCAPEMENT_CI_CACHE: /var/cache/escapement-ci
