# Runs the steps of .ci/run, and keeps their results. A step reports a check that it left out in a line `SKIPPED …`.

scratch=$(mktemp -d)
touch "$scratch"/{passed,skipped,failed,parts}
declare -A jobs_by_name
clean_up() {
  for job in "${!jobs_by_name[@]}"; do
    kill -- "-${jobs_by_name[$job]}" 2>/dev/null || true
    # If a time limit has ended the run, these lines name the step that hung.
    echo "== the run ends without the result of $job. Its last lines:"
    tail -n 20 "$scratch/job-$job" || true
  done
  rm -rf "$scratch"
}
trap clean_up EXIT

# Runs a command, and prints its time. The run goes on after a failure.
step() {
  local name=${*//$scratch\//} output=$scratch/step-$BASHPID
  local TIMEFORMAT="== done in %0R s, with %0U + %0S s of CPU: $name"
  echo "== $name"
  step_status=0
  time { "$@" 2>&1 | tee "$output" || step_status=$?; }
  grep -a '^SKIPPED ' "$output" >>"$scratch/skipped" || [ $step_status != 0 ] || echo "$name" >>"$scratch/passed"
  if [ $step_status != 0 ]; then
    { echo "FAILED $name"; tail -n 12 "$output" | sed 's/^/    /'; } >>"$scratch/failed"
  fi
}

# A step without which the others cannot run.
must() {
  step "$@"
  [ $step_status = 0 ] || summary
}

# Runs a function with the given niceness, by default the highest. Its output comes with `finish`.
background() {
  set -m # a process group of its own, so that a failed run can stop all of it
  (
    renice -n "${2:-19}" -p "$BASHPID" >/dev/null
    "$1"
  ) </dev/null >"$scratch/job-$1" 2>&1 &
  jobs_by_name[$1]=$!
  set +m
}
finish() {
  wait "${jobs_by_name[$1]}" || echo "FAILED $1" >>"$scratch/failed"
  unset "jobs_by_name[$1]"
  cat "$scratch/job-$1"
}

# Ends the run.
summary() {
  local passed skipped failed
  passed=$(wc -l <"$scratch/passed") skipped=$(wc -l <"$scratch/skipped")
  failed=$(grep -ac '^FAILED ' "$scratch/failed" || true)
  echo
  cat "$scratch/parts" "$scratch/skipped" "$scratch/failed"
  echo "== ${lanes[*]}: $passed steps passed, $failed failed, $skipped checks skipped, in $((SECONDS / 60)) min $((SECONDS % 60)) s"
  if [ "$failed" != 0 ] || { [ -n "$no_skips" ] && [ "$skipped" != 0 ]; }; then exit 1; fi
  exit 0
}
