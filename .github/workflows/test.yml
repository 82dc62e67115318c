# Tests each pull request and each push to main, on Linux (x86-64 and arm64) and on macOS. The release workflow calls it too.
name: test
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      x86-only:
        description: Test only on Linux on x86-64
        type: boolean
        default: false

permissions:
  contents: read

concurrency:
  group: test-${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  linux:
    strategy:
      fail-fast: false
      matrix:
        machine: ${{ fromJSON(inputs.x86-only && '["ubuntu-24.04"]' || '["ubuntu-24.04", "ubuntu-24.04-arm"]') }}
    runs-on: ${{ matrix.machine }}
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
          key: tools-${{ matrix.machine }}-${{ hashFiles('.ci/setup') }}
      - run: .ci/run
      - uses: actions/upload-artifact@v7
        if: failure()
        with: {name: "logs-${{ matrix.machine }}", path: target/*.log, overwrite: true}

  # The oldest Node.js that the SDK supports.
  node-20:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - uses: actions/setup-node@v6
        with: {node-version: 20}
      - run: make program
      - run: npm ci && npm test
        working-directory: deploy/sdk/typescript
        env:
          CAMPANILE_BINARY: ${{ github.workspace }}/target/debug/campanile

  macos:
    if: ${{ !inputs.x86-only }}
    runs-on: macos-15
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - uses: actions/setup-node@v6
        with: {node-version: 24}
      - run: make test
