#!/usr/bin/env bash
# Runs Apache Kafka's tools for clusters against the three nodes at $BOOTSTRAP. Prints one `ok` or `not ok` line per
# check. $KAFKA_LIBS has Kafka's jars, $DATA_DIR is the data directory of one node.
source "$(dirname "$0")/checks.sh"
plan=$conf.json
count() { # pattern, command...: prints the number of matching lines
  local pattern=$1; shift
  local out
  out=$("$@" 2>&1) || { echo "$out" | tail -n 1; return 1; }
  echo "$(grep -cE "$pattern" <<<"$out") lines"
}
topics() { run $t.TopicCommand --bootstrap-server "$b" "$@"; }
quorum() { run $t.MetadataQuorumCommand --bootstrap-server "$b" describe "$@"; }
reassign() { run $t.reassign.ReassignPartitionsCommand --bootstrap-server "$b" --reassignment-json-file "$plan" "$@"; }
moved() { # waits until the move has ended
  local out
  for _ in $(seq 1 30); do
    out=$(reassign --verify 2>&1)
    grep -q "is completed" <<<"$out" && break
    sleep 0.5
  done
  echo "$out"
}
elect() { run $t.LeaderElectionCommand --bootstrap-server "$b" --election-type "$1" --topic "$2" --partition 0; }
produce() { seq 1 500 | run $t.ConsoleProducer --bootstrap-server "$b" --topic "$1" --command-property acks=all && echo produced; }

check "metadata-quorum describe --status" "LeaderId: +[1-9]" quorum --status
check "metadata-quorum describe --status: three voters" '(CurrentVoters:.*){1}([{ "]id"?: ?[123].*){3}|CurrentVoters: +\[1, ?2, ?3\]' quorum --status
check "metadata-quorum describe --replication: one leader" "^1 lines" count "[[:space:]]Leader" quorum --replication
check "metadata-quorum describe --replication: two followers" "^2 lines" count "[[:space:]]Follower" quorum --replication
check "features describe" "metadata.version.*FinalizedVersionLevel: " run $t.FeatureCommand --bootstrap-server "$b" describe
check "topics --create with three replicas" "Created topic" topics --create --topic "three-$n" --partitions 6 --replication-factor 3
check "topics --describe: three replicas" "ReplicationFactor: 3" topics --describe --topic "three-$n"
check "topics --describe: all in sync" "^6 lines" count "Isr: [123],[123],[123]" topics --describe --topic "three-$n"
check "topics --describe: leaders on all nodes" "^3$" bash -c "$(declare -f run topics); conf=$conf KAFKA_LIBS=$KAFKA_LIBS b=$b t=$t; topics --describe --topic three-$n | grep -oE 'Leader: [123]' | sort -u | wc -l"
check "topics --describe --under-replicated-partitions" "^0 lines" count "three-$n" topics --describe --under-replicated-partitions
check "console-producer, acks=all" "produced" produce "three-$n"
check "console-consumer" "Processed a total of 500 messages" run $t.consumer.ConsoleConsumer --bootstrap-server "$b" --topic "three-$n" --from-beginning --max-messages 500 --group "cluster-$n" --timeout-ms 20000

check "topics --create with chosen replicas" "Created topic" topics --create --topic "moved-$n" --replica-assignment 1:2
check "console-producer to what will be moved" "produced" produce "moved-$n"
echo "{\"version\":1,\"partitions\":[{\"topic\":\"moved-$n\",\"partition\":0,\"replicas\":[3,1]}]}" >"$plan"
check "reassign-partitions --execute" "Successfully started partition reassignment" reassign --execute --throttle 50000000
check "reassign-partitions --verify" "is completed" moved
check "topics --describe after the move" "Replicas: 3,1" topics --describe --topic "moved-$n"
check "leader-election --election-type preferred" "Successfully completed|Valid replica already elected" elect preferred "moved-$n"
check "topics --describe after the election" "Leader: 3" topics --describe --topic "moved-$n"
check "console-consumer of what was moved" "Processed a total of 500 messages" run $t.consumer.ConsoleConsumer --bootstrap-server "$b" --topic "moved-$n" --from-beginning --max-messages 500 --timeout-ms 20000
check "reassign-partitions --list" "No partition reassignments found" run $t.reassign.ReassignPartitionsCommand --bootstrap-server "$b" --list
check "replica-verification of the log end offsets" "three-$n:[0-5]:" run $t.GetOffsetShell --bootstrap-server "$b" --topic "three-$n"
check "cluster list-endpoints" "^3 lines" count "PLAINTEXT|127.0.0.1" run $t.ClusterTool list-endpoints --bootstrap-server "$b"

# This upgrade writes the voters to the metadata log (KIP-853), without a restart of the quorum.
features() { run $t.FeatureCommand --bootstrap-server "$b" "$@"; }
check "features upgrade --feature kraft.version=1" "kraft.version was upgraded to 1" features upgrade --feature kraft.version=1
check "features describe after that" "kraft.version.*FinalizedVersionLevel: 1" features describe
check "metadata-quorum describe --status: voters with their directories" '("directoryId"|directoryId).*[A-Za-z0-9_-]{22}.*(directoryId).*[A-Za-z0-9_-]{22}' quorum --status
refused() { features downgrade --feature kraft.version=0 && return 1 || return 0; }
check "features downgrade --feature kraft.version=0 is refused" "Can't downgrade" refused

# Checks of one node's files.
if [ -n "${DATA_DIR:-}" ]; then
  m=$DATA_DIR/__cluster_metadata-0
  logs() { find "$m" -name '*.log' | sort | paste -sd,; }
  # Records stay in the write-ahead log for some seconds before they reach a segment. The voters are the newest ones.
  voters() {
    local end=$((SECONDS + 90))
    until run $t.DumpLogSegments --cluster-metadata-decoder --files "$(logs)" 2>&1 | grep KRaftVoters; do
      [ $SECONDS -lt $end ] || return 1
    done
  }
  check "dump-log: the voters are in the log" "KRaftVoters" voters
  check "dump-log --cluster-metadata-decoder" "TOPIC_RECORD.*three-$n" run $t.DumpLogSegments --cluster-metadata-decoder --files "$(logs)"
  check "dump-log: every batch is valid" "^0 lines" count "isvalid: false" run $t.DumpLogSegments --cluster-metadata-decoder --files "$(logs)"
  # metadata-shell locks the directory, and the running node holds that lock. So it gets a copy.
  copy=$(mktemp -d); cp "$m"/*.log "$copy"
  shell() { timeout 60 java -Xmx256m -Dlog4j2.configurationFile="$conf" -cp "$KAFKA_LIBS/*" org.apache.kafka.shell.MetadataShell --snapshot "$(find "$copy" -name '*.log' | sort | head -n 1)" "$@"; }
  # The shell may run the command before it has read the whole file, and then shows less. So this tries several times.
  shown() { # expected number of lines, pattern, command...
    local wanted=$1 pattern=$2; shift 2
    for _ in $(seq 1 8); do
      [ "$(shell "$@" 2>/dev/null | grep -cE "$pattern")" = "$wanted" ] && echo "$wanted shown" && return 0
    done
    return 1
  }
  check "metadata-shell: the brokers" "3 shown" shown 3 "^[123]$" ls /image/cluster/brokers
  check "metadata-shell: a topic" "1 shown" shown 1 "three-$n" ls /image/topics/byName
  rm -rf "$copy"
fi
exit $((failures > 0))
