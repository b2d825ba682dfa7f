#!/usr/bin/env bash
# usage: conformance/features.sh SMALL FULL
#
# SMALL is a binary without features, and FULL one with the tools. The small node must serve records, and refuse all that
# needs a feature, by that feature's name.
set -euo pipefail
small=$1 full=$2 folder=$(mktemp -d) node=
trap '[ -z "$node" ] || { kill "$node"; wait "$node"; }; rm -rf "$folder"' EXIT

refuses() {
  local feature=$1 output
  if output=$(timeout 30 "${@:2}" 2>&1); then echo "FAILED: ${*:2} succeeds"; exit 1; fi
  [[ $output == *"without"* && $output == *"\`$feature\`"* ]] || { echo "FAILED: ${*:2} does not name $feature: $output"; exit 1; }
  echo "ok: ${*:3}"
}

server=("$small" server --data "$folder/data" --listen 127.0.0.1:0 --set ottla.http.listen=127.0.0.1:0)
refuses tools "$small" topic list
refuses tools "$small" config get
refuses tools "$small" kafka-topics --list
refuses tools "$small" cat -L
refuses schemas "$small" mirror orders
refuses schemas "$small" schema-registry-start
refuses backup "$small" backup list
refuses backup "${server[@]}" --set ottla.backup.url="file://$folder/backups"
refuses console "$small" config check --set ottla.console.enable=true
refuses console "${server[@]}" --set ottla.console.enable=true
refuses schemas "${server[@]}" --set ottla.mirror.to=127.0.0.1:1 --set ottla.mirror.topics=orders

"${server[@]}" >"$folder/log" 2>&1 &
node=$!
timeout 60 bash -c 'until grep -q "^  cluster " "$0"; do sleep 0.1; done' "$folder/log"
http=$(grep -o -m1 'http://[0-9.:]*' "$folder/log")
OTTLA_BOOTSTRAP=$(awk '$1 == "PLAINTEXT" { print $2 }' "$folder/log")
export OTTLA_BOOTSTRAP

[ "$("$small" health "$http")" = ready ]
curl --silent --show-error --fail "$http/metrics" >"$folder/metrics"
grep -q '^# TYPE ' "$folder/metrics"
refuses schemas curl --silent --fail-with-body "$http/subjects"
refuses console curl --silent --fail-with-body "$http/console/"

"$full" topic create plain
echo one | "$full" produce plain
[ "$("$full" consume plain --from beginning --exit)" = one ]
"$full" topic create checked -c confluent.value.schema.validation=true
refuses schemas "$full" produce checked <<<one
[ -z "$("$full" consume checked --from beginning --exit)" ]
echo "the small binary serves records, and names each feature that it lacks"
