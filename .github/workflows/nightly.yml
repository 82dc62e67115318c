# Runs the tests that the gate leaves out, each night with new seeds. The release workflow calls it too.
name: nightly
on:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # .ci/setup installs packages of Debian; Ubuntu has Chromium only as a snap. Some tests need loop devices and cgroups.
    container:
      image: rust:1.95-bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - run: git config --system --add safe.directory '*'
      - uses: actions/setup-node@v6
        with: {node-version: 24}
      - uses: actions/setup-go@v6
        with: {go-version: stable, cache: false}
      - uses: actions/cache@v5
        with:
          path: target/tools
          key: tools-ubuntu-24.04-${{ hashFiles('.ci/setup') }}
      - run: make test-nightly
        env: {CI: "true", CARGO_INCREMENTAL: "0"}
      - uses: actions/upload-artifact@v7
        if: failure()
        with: {name: logs-nightly, path: target/*.log, overwrite: true}
