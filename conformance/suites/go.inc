# Functions for test suites in Go, sourced by their scripts.

# go_test NAME LOG COMMAND...: runs one test with a time limit and prints a line for each result in its log.
go_test() {
  local test=$1 log=$2 status=0 seen=0 state name
  shift 2
  timeout --kill-after=5 "${TEST_SECONDS:-120}" "$@" -test.v -test.run "^$test\$" \
    -test.timeout "${TEST_SECONDS:-120}s" >"$log" 2>&1 || status=$?
  while read -r state name; do
    seen=1
    case $state in
      PASS:) echo "ok $name" ;;
      SKIP:) echo "skip $name: $(last_words "$name" "$log")" ;;
      *) echo "not ok $name: $(grep -E '^ +[a-z_0-9]+_test.go:[0-9]+:|^panic' "$log" | tail -2 | tr -s ' \n' ' ' | cut -c1-240)" ;;
    esac
  done < <(leaves "$log")
  [ $seen = 1 ] || echo "not ok $test: the test did not finish (status $status): $(grep -E '^panic' "$log" | head -1)"
}

# Prints the results of all tests without subtests, and of those that fail although no subtest does. The indentation
# shows a subtest. The name does not: "range/848" may stand beside "range".
leaves() {
  grep -oE -- '^ *--- (PASS|FAIL|SKIP): [^ ]+' "$1" | awk '{ depth[NR] = index($0, "-"); state[NR] = $2; name[NR] = $3 }
    END { for (i = 1; i <= NR; i++) { explained = 0
            for (j = i + 1; j <= NR && depth[j] > depth[i]; j++) if (state[i] != "FAIL:" || state[j] == "FAIL:") explained = 1
            if (!explained) print state[i], name[i] } }'
}

# last_words NAME LOG: prints the last line that this test has logged.
last_words() {
  awk -v name="$1" '/^=== / { own = $3 == name } own && /^ +[a-z_0-9]+_test.go:[0-9]+:/ { $1 = $1; line = $0 } END { print line }' "$2"
}
