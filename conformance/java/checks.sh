# For tools.sh and cluster.sh: `run` starts a class of Kafka, and `check` prints one `ok` or `not ok` line.
set -u
b=${BOOTSTRAP:-127.0.0.1:9092}
n=$$-$(date +%s)
failures=0
conf=$(mktemp --suffix .properties)
trap 'rm -f "$conf" "$conf.json"' EXIT
printf 'rootLogger.level=error\nappender.c.type=Console\nappender.c.name=c\nappender.c.target=SYSTEM_ERR\nappender.c.layout.type=PatternLayout\nappender.c.layout.pattern=%%p %%m%%n\nrootLogger.appenderRef.c.ref=c\n' >"$conf"
run() { timeout 60 java -Xmx256m -XX:TieredStopAtLevel=1 -Dlog4j2.configurationFile="$conf" -cp "$KAFKA_LIBS/*" "$@"; }
t=org.apache.kafka.tools
check() { # name, pattern that the output must match, command...
  local name=$1 pattern=$2; shift 2
  local out
  if out=$("$@" 2>&1) && grep -qE "$pattern" <<<"$out"; then echo "ok $name"; else
    failures=$((failures + 1)); echo "not ok $name: $(grep -v '^$' <<<"$out" | tail -n 1 | cut -c 1-200)"; fi
}
