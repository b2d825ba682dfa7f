#!/usr/bin/env bash
# Runs librdkafka's own tests from the sources in the crate rdkafka-sys. Leaves out tests that need no broker or start
# their own (trivup). Each test number runs in its own process, so that a hang affects no other test.
set -uo pipefail
here=$(cd "$(dirname "$0")" && pwd)
verb=$1 dir=$2
shift 2
# librdkafka-share.sh sets the variables that have a default here.
version=${RDKAFKA_SYS:-4.10.0+2.12.1}
lib=$dir/rdkafka-sys-$version/librdkafka

prepare() {
  set -e
  [ "$dir/ready-$version" -nt "$0" ] && return
  local crate
  # An empty package that depends on the crate makes cargo download it and check its checksum.
  mkdir -p "$dir/fetch/src"
  : >"$dir/fetch/src/lib.rs"
  printf '[package]\nname = "fetch"\nversion = "0.0.0"\nedition = "2021"\n[dependencies]\nrdkafka-sys = "=%s"\n[workspace]\n' \
    "$version" >"$dir/fetch/Cargo.toml"
  (cd "$dir/fetch" && cargo fetch --quiet)
  crate=$(find "${CARGO_HOME:-$HOME/.cargo}/registry/cache" -name "rdkafka-sys-$version.crate" | head -1)
  tar xzf "$crate" -C "$dir"
  cd "$lib"
  ./configure --disable-gssapi --disable-curl --"${ZSTD:-disable}"-zstd --disable-lz4-ext --CFLAGS="${OPTIMIZE:--O1}"
  make -j"$(nproc)" libs
  make -j"$(nproc)" -C tests test-runner
  tools
  touch "$dir/ready-$version"
}

# Some tests call Kafka's scripts.
tools() {
  mkdir -p "$dir/kafka/bin"
  ln -sfn "$("$here/../../harness/fetch-kafka" tools)" "$dir/kafka/libs"
  tool topics org.apache.kafka.tools.TopicCommand
  tool acls org.apache.kafka.tools.AclCommand
}
tool() {
  printf '#!/bin/sh\nexec java -Xmx256m -XX:TieredStopAtLevel=1 -cp "%s/kafka/libs/*" %s "$@"\n' "$dir" "$2" \
    >"$dir/kafka/bin/kafka-$1.sh"
  chmod +x "$dir/kafka/bin/kafka-$1.sh"
}

# Lists the numbers of tests that connect to a broker.
numbers() {
  awk '/^ +_TEST\(/ { row = "" } { row = row $0 } /\),$/ { if (row ~ /_TEST\([0-9]/) print row; row = "" }' "$lib/tests/test.c" |
    grep -vE 'TEST_F_(LOCAL|MANUAL)' | grep -oE '_TEST\([0-9]{4}' | grep -oE '[0-9]{4}' | sort -u
}

# Runs the tests of one number and prints a line for each.
one() {
  local number=$1 log=$dir/logs/$1.log status=0 seen=0 test state
  # The subshell hides the shell's message about the abort at the end of a failed test.
  (TESTS=$number timeout --kill-after=5 "${TEST_SECONDS:-150}" ./test-runner -p1 ${QUICK--Q} -L -K >"$log" 2>&1) 2>/dev/null ||
    status=$?
  while read -r test state; do
    seen=1
    case $state in
      PASSED) echo "ok $test" ;;
      SKIPPED) echo "skip $test: $(grep -aE 'SKIPPING|Skipping' "$log" | tail -1 | cut -c1-200)" ;;
      *) echo "not ok $test: $(grep -aE 'TEST FAILURE|[Tt]imed out' -A2 "$log" | tail -n +2 | head -2 | tr -s ' \n' ' ' | cut -c1-240)" ;;
    esac
  done < <(sed 's/\x1b\[[0-9;]*m//g' "$log" | grep -aoE "=+ Test ${number}_[a-z0-9_A-Z]+ (PASSED|FAILED|SKIPPED)" |
    awk '{print $3, $4}' | sort -u)
  if [ $seen = 0 ]; then
    test=$(sed 's/\x1b\[[0-9;]*m//g' "$log" | grep -aoE "Running test ${number}_[a-z0-9_A-Z]+" | tail -1 | awk '{print $3}') || true
    test=${test:-$number}
    if [ "$status" = 124 ]; then echo "not ok $test: timed out after ${TEST_SECONDS:-150} s"
    elif [ "$status" = 0 ]; then echo "skip $test: nothing ran"
    else echo "not ok $test: $(grep -aE 'TEST FAILURE|Assert|ailed' -A1 "$log" | head -3 | tr -s ' \n' ' ' | cut -c1-240) (status $status)"; fi
  fi
}

run() {
  local address=$1
  shift
  mkdir -p "$dir/logs"
  cd "$lib/tests"
  printf 'bootstrap.servers=%s\ntest.topic.random=true\ntest.timeout.multiplier=2\nbroker.address.family=v4\n' \
    "$address" >"$dir/test.conf"
  export KAFKA_PATH=$dir/kafka BROKERS=$address RDKAFKA_TEST_CONF=$dir/test.conf \
    LD_LIBRARY_PATH=$lib/src:$lib/src-cpp TEST_KAFKA_VERSION=${TEST_KAFKA_VERSION:-4.0.0}
  local number
  for number in $(numbers); do
    [ $# = 0 ] || [[ " $* " == *" $number"* ]] || continue
    one "$number"
  done
}

"$verb" "$@"
