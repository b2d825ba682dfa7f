name: long
on:
  schedule: [{ cron: "17 1 * * *" }]
  workflow_dispatch:
permissions: { contents: read }

jobs:
  install:
    runs-on: ubuntu-24.04
    container: { image: "rust:1-bookworm", options: --init }
    timeout-minutes: 45
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v4
        with: { persist-credentials: false }
      - uses: ./.github/actions/tools
      - run: .ci/run long:install
      - uses: actions/upload-artifact@v4
        with: { name: optimized, path: target/installed/bin/ottla, retention-days: 2 }
      # The job `dist` has the static builds, and the parts that run them.
      - id: list
        run: echo "parts=[$(.ci/run --parts | grep -Ev '^(install|static-.*|all-features|dist)$' | sed 's/.*/"&"/' | paste -sd ,)]" >>"$GITHUB_OUTPUT"

  part:
    needs: install
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.install.outputs.parts) }}
    runs-on: ubuntu-24.04
    # The checks make network namespaces and disks.
    container: { image: "rust:1-bookworm", options: --privileged --init }
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with: { fetch-depth: 0, persist-credentials: false }
      - uses: ./.github/actions/tools
      - if: matrix.part == 'fuzz'
        run: rustup toolchain install nightly --profile minimal
      - uses: actions/download-artifact@v4
        with: { name: optimized, path: target/optimized }
      - run: chmod +x target/optimized/ottla
      - run: LONG_BINARY="$PWD/target/optimized/ottla" .ci/run --no-skips long:${{ matrix.part }}

  dist:
    uses: ./.github/workflows/dist.yml
