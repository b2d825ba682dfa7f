# Makes and tries all files of a release, and leaves them in the artifact `dist`.
name: dist
on:
  workflow_call:
permissions: { contents: read }

jobs:
  static:
    strategy:
      matrix:
        machine: [x86_64, aarch64]
    runs-on: ubuntu-24.04
    container: { image: "rust:1-bookworm", options: --init }
    timeout-minutes: 75
    steps:
      - uses: actions/checkout@v4
        with: { persist-credentials: false }
      - uses: ./.github/actions/tools
      - run: .ci/run long:static-${{ matrix.machine }}
      - uses: actions/upload-artifact@v4
        with:
          name: static-${{ matrix.machine }}
          path: target/packages/ottla-${{ matrix.machine }}-linux
          retention-days: 2

  pack:
    needs: static
    runs-on: ubuntu-24.04
    # The check of the image makes namespaces.
    container: { image: "rust:1-bookworm", options: --privileged --init }
    timeout-minutes: 80
    steps:
      - uses: actions/checkout@v4
        with: { persist-credentials: false }
      - uses: ./.github/actions/tools
      - uses: actions/download-artifact@v4
        with: { pattern: "static-*", merge-multiple: true, path: target/static }
      - run: chmod +x target/static/*
      - run: LONG_STATIC="$PWD/target/static" .ci/run --no-skips long:all-features long:dist
      - uses: actions/upload-artifact@v4
        with: { name: dist, path: target/dist, retention-days: 7 }
