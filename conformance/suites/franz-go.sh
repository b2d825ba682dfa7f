#!/usr/bin/env bash
# Runs those tests of franz-go's client that need a broker, each in a process of its own. The Go module proxy provides
# them.
set -euo pipefail
. "$(dirname "$0")/go.inc"
verb=$1 dir=$2
shift 2
version=v1.22.2
files="client_test.go consumer_test.go group_test.go produce_request_test.go share_test.go txn_test.go"

prepare() {
  [ "$dir/ready-$version" -nt "$0" ] && return
  local module
  module=$(cd "$dir" && GOFLAGS=-mod=mod go mod download -json "github.com/twmb/franz-go@$version" |
    sed -n 's/^\t"Dir": "\(.*\)",$/\1/p')
  rm -rf "$dir/franz-go"
  cp -r "$module" "$dir/franz-go"
  chmod -R u+w "$dir/franz-go"
  # adm() asks the broker for its features. Some tests count on an earlier test for that, and would skip themselves.
  printf 'package kgo\n\nfunc init() { adm() }\n' >"$dir/franz-go/pkg/kgo/z_features_test.go"
  (cd "$dir/franz-go/pkg/kgo" && go test -c -o "$dir/kgo.test" .)
  touch "$dir/ready-$version"
}

# Lists the tests that connect to the tested broker.
tests() {
  cd "$dir/franz-go/pkg/kgo"
  awk '/^func Test/ { name = $2; sub(/\(.*/, "", name) }
       /newTestClient|testClientOpts|getSeedBrokers|tmpTopic/ && name != "" { print name; name = "" }
       /^}/ { name = "" }' $files
}

run() {
  local address=$1 test
  shift
  mkdir -p "$dir/logs"
  export KGO_SEEDS=$address KGO_TEST_RF=1 KGO_TEST_RECORDS=${RECORDS:-20000} KGO_LOG_LEVEL=none
  for test in $(tests); do
    [ $# = 0 ] || [[ " $* " == *" $test "* ]] || continue
    (cd "$dir/franz-go/pkg/kgo" && go_test "$test" "$dir/logs/$test.log" "$dir/kgo.test")
  done
}

"$verb" "$@"
