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

  docker:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: ubuntu-24.04, buildkit: 1 }
          - { runner: ubuntu-24.04, buildkit: 0 }
          - { runner: ubuntu-24.04-arm, buildkit: 1 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    env:
      DOCKER_BUILDKIT: ${{ matrix.buildkit }}
    steps:
      - uses: actions/checkout@v4
        with: { persist-credentials: false }
      - if: matrix.buildkit == 0
        run: docker build --tag localhost/ottla .
      - run: docker compose up --wait --wait-timeout 120
      - name: Send a record from the host, and read it from a new container
        shell: bash
        run: |
          npm ci --prefix conformance/kafkajs --no-audit --no-fund
          timeout 60 node conformance/kafkajs/producer.js
          docker compose down
          docker compose up --wait --wait-timeout 120
          docker compose run --rm -T kafka consume test-topic --exit --bootstrap kafka:9092 | grep 'Hello KafkaJS user!'
      - name: Open the console and the schema registry
        shell: bash
        run: |
          curl --fail --silent --show-error --header 'Accept: text/html' http://localhost:9404/console/topics | grep test-topic
          curl --fail --silent --show-error http://localhost:9404/subjects
      - name: Check that the builder has kept the owners and modes
        run: docker run --rm localhost/ottla test -O /etc/kafka/docker/configure -a -w /bitnami/kafka/data -a -k /tmp
      - if: failure()
        run: docker compose logs

  mac:
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
        with: { persist-credentials: false }
      - run: rustup update stable
      - run: cargo install --locked --path shell/ottla --root target/installed
      - run: .ci/main-job target/installed/bin/ottla
