name: ci
on:
  push: { branches: [main] }
  pull_request:
  workflow_call:
permissions: { contents: read }
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  lane:
    strategy:
      fail-fast: false
      matrix:
        lane: [smoke, test, clients, packages, examples, console, faults]
    runs-on: ubuntu-24.04
    # The checks make network namespaces and disks.
    container: { image: "rust:1-bookworm", options: --privileged --init }
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with: { fetch-depth: 0, persist-credentials: false }
      - uses: ./.github/actions/tools
      - run: .ci/run ${{ matrix.lane }}

  mac:
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
        with: { persist-credentials: false }
      - run: rustup update stable
      - run: cargo install --locked --path shell/ottla --root target/installed
      - run: .ci/main-job target/installed/bin/ottla
