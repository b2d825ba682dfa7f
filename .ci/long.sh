# The parts of the lane `long`, for .ci/run. Each runs by itself, and is meant to take at most 30 minutes on two cores.
# Those that call `optimized` share the binary of the part `install`.

long_parts=(
  install features instructions api oracles fuzz-stable fuzz models crashes damage sim plants planted-tests clients kafka-programs
  apply kerberos pages keycloak http mirror backup routine overload tier lake erasure chart suite-librdkafka suite-librdkafka-share suite-kafka-python suite-franz-go faults torture mixed migration
)
for version in $(awk '!/^#/ { print $1 }' RELEASES); do long_parts+=("upgrade-$version"); done
long_parts+=(static-x86_64 static-aarch64 all-features dist)

long_part() {
  local seed ottla=${LONG_BINARY:-$target/installed/bin/ottla} began=$SECONDS
  seed=$(commit_seed)
  echo "== long:$1, with the seed $seed of this commit"
  unset RUSTC_WORKSPACE_WRAPPER
  case $1 in
    suite-* | upgrade-* | static-*) "long_${1%%-*}" "${1#*-}" ;;
    *) "long_${1//-/_}" ;;
  esac
  echo "== long:$1 took $(((SECONDS - began) / 60)) min" | tee -a "$scratch/parts"
}

# The README's install, once in a run.
optimized() {
  [ -z "${LONG_BINARY:-}${is_installed:-}" ] || return 0
  must cargo install --locked --path shell/ottla --root "$target/installed" --target-dir "$target"
  is_installed=1
}

# Runs the integration test whose name has the first word, with the variables that follow. A build for one package would choose
# other features, and compile the broker once more.
one_test() {
  env "${@:2}" cargo test --locked --workspace --test it -- "$1" 2>&1 | tee "$scratch/one-test" &&
    grep -q '^test result: ok. 1 passed' "$scratch/one-test"
}

long_install() {
  optimized
  step .ci/main-job "$ottla"
}
# The tests build all features together. Here each set compiles alone, and the smallest one runs.
long_features() {
  local set
  for set in tools backup schemas console schemas,tools lake ""; do
    step cargo clippy --quiet --locked -p ottla --no-default-features --features "$set" -- -D warnings
  done
  step cargo test --quiet --locked -p ottla-testing --features schemas,apply --test it
  must cargo build --quiet --locked -p ottla --no-default-features
  cp "$target/debug/ottla" "$scratch/ottla-small"
  optimized
  step conformance/features.sh "$scratch/ottla-small" "$ottla"
}
long_instructions() {
  step "$xtask" instructions --if-possible
  step .ci/check-macos
}
long_api() { step "$xtask" compatible; }
long_oracles() {
  step "$xtask" oracle --seed "$seed"
  step conformance/schema-rules/compare.py avro --seed "$seed"
  tool actionlint from_conda actionlint
  step needs actionlint actionlint
}
long_fuzz_stable() { step "$xtask" fuzz --stable; }
long_fuzz() { step nightly_fuzz; }
nightly_fuzz() {
  if rustup toolchain list | grep -q '^nightly'; then "$xtask" fuzz --seed "$seed"; else echo "SKIPPED fuzz: no nightly compiler"; fi
}
long_models() {
  step env OTTLA_MODEL_STATES=1000000 cargo test --release --locked -p ottla-raft -p ottla-replica --test it model:: -- --nocapture
}
long_crashes() {
  # The losses of a power cut are the same for every commit.
  step env OTTLA_FIRST_SEED="$seed" OTTLA_CRASH_SEEDS=75 OTTLA_REBUILT_SEEDS=2000 OTTLA_SCHEDULE_SEEDS=1000 \
    cargo test --release --locked -p ottla-log -p ottla-coordinator --test it
}
long_damage() { step one_test each_cell OTTLA_DAMAGE_CELLS=all; }
# One build serves two parts: a planted bug sleeps until a run names it.
simulator() { must cargo build --release --locked -p ottla-sim --features planted; }
long_sim() {
  simulator
  step "$xtask" sim --seconds 900 --start "$seed" --binary "$target/release/ottla-sim"
}
# Every planted bug, also those that are too rare or too slow for the lane `faults`: by a seed, or by its test.
long_plants() {
  simulator
  step "$target/release/ottla-sim" plants --seeds 10000
}
long_planted_tests() { step .ci/planted-tests; }

kafka_programs=(kafka-streams streams-4.4 kafka-connect kafka-tools cluster-tools)
long_clients() {
  optimized
  step "$xtask" conformance "${kafka_programs[@]/#/--except=}" --nodes 3 --long --binary "$ottla"
}
long_kafka_programs() {
  optimized
  step "$xtask" conformance "${kafka_programs[@]}" --nodes 3 --long --binary "$ottla"
}
long_apply() {
  optimized
  step python3 conformance/apply.py "$ottla" --seed "$seed" --clusters 30 --kafka 4.4.0
}
long_lake() {
  optimized
  tool weed from_conda seaweedfs
  must "$xtask" conformance aiokafka --binary "$ottla"
  step needs weed conformance/python/.venv/bin/python conformance/lake/run.py "$ottla" --seed "$seed" --topics 40 --java
  step needs weed conformance/python/.venv/bin/python conformance/lake/run.py "$ottla" --kafka 4.4.0
  local runtime=iceberg-spark-runtime-4.1_2.13 version=1.12.0
  must conformance/python/.venv/bin/pip install --quiet --disable-pip-version-check pyspark==4.1.4
  must mvn --quiet --batch-mode dependency:copy "-Dartifact=org.apache.iceberg:$runtime:$version" "-DoutputDirectory=$scratch"
  must "$xtask" released 0.6.0
  step needs weed conformance/python/.venv/bin/python conformance/lake/catalog.py "$ottla" --spark "$scratch/$runtime-$version.jar" \
    --old "$("$xtask" released 0.6.0)"
  step env OTTLA_FIRST_SEED="$seed" OTTLA_LAKE_SEEDS=1000 OTTLA_LAKE_COMMITS=10000 cargo test --release --locked -p ottla-lake --test it
}
long_erasure() {
  optimized
  step from_pip "$target/tools/duckdb" "$(grep '^duckdb==' conformance/python/requirements.txt)"
  step "$target/tools/duckdb/bin/python" conformance/erasure.py "$ottla"
}
long_kerberos() {
  optimized
  PATH=$PATH:/usr/sbin
  tool krb5kdc with_apt krb5-kdc krb5-admin-server krb5-user kcat libsasl2-modules-gssapi-mit libkrb5-dev
  step needs krb5kdc conformance/kerberos/run "$ottla" --kafka 4.4.0
}
long_pages() {
  optimized
  tool chromium with_apt chromium
  tool nginx from_debian nginx
  must npm ci --prefix examples --no-audit --no-fund
  must npm ci --prefix conformance/console --no-audit --no-fund
  step needs chromium env OTTLA="$ottla" npm run --prefix examples pages
  step needs chromium env CLUSTERS=three OTTLA="$ottla" npm test --prefix conformance/console
  step needs chromium needs nginx env OTTLA="$ottla" npm run --prefix conformance/console proxies
  step needs chromium needs nginx env OTTLA="$ottla" npm run --prefix conformance/console sign-on
}
long_keycloak() {
  local version=26.7.3
  optimized
  tool chromium with_apt chromium
  tool nginx from_debian nginx
  must mvn --quiet --batch-mode dependency:copy "-Dartifact=org.keycloak:keycloak-quarkus-dist:$version:tar.gz" "-DoutputDirectory=$scratch"
  must tar -xf "$scratch/keycloak-quarkus-dist-$version.tar.gz" -C "$scratch"
  step npm ci --prefix conformance/console --no-audit --no-fund
  step needs chromium needs nginx env KEYCLOAK="$scratch/keycloak-$version" PATIENCE_MS=300000 OTTLA="$ottla" npm run --prefix conformance/console sign-on
}
long_http() {
  optimized
  step env OTTLA="$ottla" conformance/http/run 50 "$seed"
}
long_mirror() {
  optimized
  step python3 conformance/mirror.py "$ottla" --rounds 20 --seed "$seed"
  step python3 conformance/mirror.py "$ottla" --kafka 4.4.0
  step one_test arrives_once_whatever_fails OTTLA_FIRST_SEED="$seed" OTTLA_MIRROR_SEEDS=30
}
long_backup() {
  optimized
  tool weed from_conda seaweedfs
  step needs weed python3 conformance/backup.py "$ottla" --rounds 20 --seed "$seed"
  step needs weed python3 conformance/backup.py "$ottla" --kafka 4.4.0
  tool azurite-blob from_npm azurite@3.37.0
  step needs azurite-blob python3 conformance/azurite.py
  step one_test same_total_whatever_fails OTTLA_FIRST_SEED="$seed" OTTLA_BACKUP_SEEDS=50
}
# Runs the static binary of a release, because musl differs from glibc. Without LONG_STATIC it builds that binary first.
long_all_features() {
  local machine static
  machine=$(uname -m)
  static=${LONG_STATIC:-}/ottla-$machine-linux
  if [ -z "${LONG_STATIC:-}" ]; then
    static=target/$machine-unknown-linux-musl/dist/ottla
    [[ ${built_static:-} == *"$machine"* ]] || long_static "$machine"
  fi
  step "$xtask" all-features --minutes 25 --plants --seed "$seed" --binary "$static"
}
long_routine() {
  optimized
  step "$xtask" routine --release "$(awk '!/^#/ { newest = $1 } END { print newest }' RELEASES)" --kafka --jobs 2 --if-possible --binary "$ottla"
}
long_overload() {
  optimized
  step "$xtask" overload --kafka --if-possible --binary "$ottla"
}
long_tier() {
  local python=$target/tools/confluent-kafka/bin/python
  optimized
  tool weed from_conda seaweedfs
  step from_pip "$target/tools/confluent-kafka" "$(grep '^confluent-kafka' conformance/python/requirements.txt)"
  step needs weed "$python" conformance/tier.py "$ottla" --gigabytes 5 --seed "$seed"
  step needs weed "$python" conformance/tier.py "$ottla" --clients "$xtask"
}
long_chart() {
  optimized
  tool helm from_conda kubernetes-helm
  tool etcd from_conda etcd
  tool kube-apiserver from_conda kubernetes-server
  tool kubectl from_conda kubernetes-client
  must "$xtask" released 0.3.0
  step needs kube-apiserver python3 packaging/check/chart.py "$ottla" "$("$xtask" released 0.3.0)"
}
long_suite() {
  optimized
  step "$xtask" suites "$1" --binary "$ottla"
}
long_faults() {
  optimized
  step "$xtask" faults --seconds 1500 --seed "$seed" --if-possible --binary "$ottla"
}
long_torture() {
  optimized
  step "$xtask" torture --rounds 100 --seed "$seed" --binary "$ottla"
}
long_mixed() {
  optimized
  step "$xtask" mixed --seed "$seed" --binary "$ottla"
}
long_migration() {
  optimized
  step "$xtask" migration --nodes 3 --binary "$ottla"
  step env OTTLA="$ottla" python3 conformance/streams_handover.py
}
long_upgrade() {
  optimized
  step "$xtask" chaos --upgrade-from "$1" --rounds 20 --seed "$seed" --binary "$ottla"
}

long_static() {
  with_zig
  step python3 packaging/build static --machine "$1"
  built_static+=" $1"
}
# Packs the static binaries in LONG_STATIC. Without that folder it builds them, unless the two parts above have.
long_dist() {
  tool helm from_conda kubernetes-helm
  tool qemu-aarch64-static from_debian qemu-user-static
  if [ -n "${LONG_STATIC:-}" ]; then
    step "$xtask" dist --binary "$LONG_STATIC/ottla-x86_64-linux" --binary "$LONG_STATIC/ottla-aarch64-linux"
  else
    with_zig
    step "$xtask" dist
  fi
}
with_zig() {
  tool cargo-zigbuild from_pip cargo-zigbuild ziglang
  local python=$target/tools/cargo-zigbuild/bin/python
  if [ -x "$python" ]; then export CARGO_ZIGBUILD_PYTHON_PATH=$python; fi
}
from_npm() { npm install --global --no-audit --no-fund --prefix "$1" "${@:2}"; }
from_pip() { python3 -m venv "$1" && "$1/bin/pip" install --quiet "${@:2}"; }
