#!/usr/bin/env bash
# The full counts: more crashes, longer fuzzing, larger model tests. Takes some hours on two cores. It ends with a table of results.
# The size of each step can be set, and STEPS names the steps to run (all by default):
#
#   KILL_ROUNDS=2 POWER_CUTS=6 CHECKS=200 FUZZTIME=5s STEPS="models kills" ./scripts/nightly.sh
set -euo pipefail
cd "$(dirname "$0")/.."

# Sweeps run whole, and the tests that are only for the night do not skip.
export TEST_WHOLE=1

RACE_RUNS=${RACE_RUNS:-3}
KILL_ROUNDS=${KILL_ROUNDS:-1000}
POWER_CUTS=${POWER_CUTS:-10000}
CHECKS=${CHECKS:-5000}
FUZZTIME=${FUZZTIME:-2m}
WAL_RUNS=${WAL_RUNS:-100000}
STREAM_KILLS=${STREAM_KILLS:-50}
TAKEOVERS=${TAKEOVERS:-20}
LIVES=${LIVES:-12}
RESTARTS=${RESTARTS:-10}
VERSION_SEEDS=${VERSION_SEEDS:-100}
MIRROR_SEEDS=${MIRROR_SEEDS:-100}
OUTAGE=${OUTAGE:-6m}
MEMORY_ROUNDS=${MEMORY_ROUNDS:-10}
STEPS=${STEPS:-}

report=$(mktemp)
trap 'cat "$report"; rm -f "$report"' EXIT
{
	echo "Made by \`make nightly\` (\`scripts/nightly.sh\`) on $(date -u +%Y-%m-%d), commit $(git rev-parse --short HEAD)," \
		"$(go version | cut -d' ' -f3), $(nproc) cores."
	echo
	echo "| step | size | result | seconds |"
	echo "|---|---|---|---|"
} >"$report"

failed=0
# step KEY NAME SIZE COMMAND...: run if asked for, time, and write a row.
step() {
	local key=$1 name=$2 size=$3 began=$SECONDS result=passed
	shift 3
	if [[ -n $STEPS && " $STEPS " != *" $key "* ]]; then
		echo "| $name | $size | not run this time | |" >>"$report"
		return
	fi
	echo "== $name ($size)"
	local code=0
	"$@" || code=$?
	case $code in
	0) ;;
	75) result="skipped: this machine does not allow it" ;;
	*) result=FAILED failed=1 ;;
	esac
	echo "| $name | $size | $result | $((SECONDS - began)) |" >>"$report"
}

# models runs every property test with CHECKS draws, and as many logs under failures and power cuts.
models() {
	LOG_FAULT_RUNS="$CHECKS" go test -count=1 -timeout 3h ./batch/ ./coordinator/ ./kafkalog/ ./internal/kafka/index/ ./internal/kafka/producer/ ./logdir/ ./meta/ ./stream/ ./stream/internal/cache/ ./stream/internal/format/ ./stream/internal/wal/ ./vfs/memfs/ \
		-rapid.checks="$CHECKS" &&
		LOG_COMPACTION_RUNS="$CHECKS" go test -count=1 -timeout 3h -run UncompactedTwin ./internal/topic/objecttopic/
}

kills() {
	(cd interop && INTEROP_CRASH_ROUNDS=$KILL_ROUNDS INTEROP_GROUP_KILLS=${GROUP_KILLS:-10} go test -count=1 -timeout 2h ./crash/)
}

cuts() {
	make cuts CUTS="$POWER_CUTS"
}

# wal runs the model of the write-ahead log of streams, with a new seed each time.
wal() {
	STREAM_WAL_RUNS=$WAL_RUNS go test -count=1 -timeout 3h -run WAL15 ./stream/
}

# streams kills, pauses and overtakes processes on a directory, restarts engines, and loses metadata.
streams() {
	TIDEMARK_TEST_KILLS=$STREAM_KILLS TIDEMARK_TEST_TAKEOVERS=$TAKEOVERS TIDEMARK_TEST_LIVES=$LIVES \
		go test -count=1 -timeout 2h -run 'EndToEnd|MadeAgain|Killed|Overtaken|F08_AP|F34_F' ./stream/
}

# s3 does the same on a real S3 server and a real etcd.
s3() {
	(cd interop && TIDEMARK_TEST_TAKEOVERS=$TAKEOVERS TIDEMARK_TEST_LIVES=$LIVES TIDEMARK_TEST_KILLS=$STREAM_KILLS \
		go test -p 1 -count=1 -timeout 2h ./s3/ ./twoprocess/)
}

# restarts stops and kills a server every half minute while kafka-go writes to it.
restarts() {
	(cd interop && INTEROP_RESTARTS=$RESTARTS INTEROP_RESTART_EVERY=30s go test -count=1 -timeout 1h -run F74 ./clients/)
}

# versions sends random pairs of compatible schema versions to typed reads and tables.
versions() {
	(cd interop && INTEROP_VERSION_SEEDS=$VERSION_SEEDS go test -count=1 -timeout 1h -run CompatibleVersions ./clients/)
}

# replicas runs franz-go's own suite against three nodes.
replicas() {
	(cd interop && go test -tags disable_grpc_modules,nightly -count=1 -timeout 30m -run FranzGosSuite ./cluster/)
}

# objects runs franz-go's suite, Kafka Streams and Connect against a node that keeps every topic in its object store.
objects() {
	(cd interop && INTEROP_STORAGE=object go test -tags disable_grpc_modules,nightly -count=1 -timeout 1h \
		-run 'FranzGosOwnSuite|KafkaStreamsCounts|AnsweredCommits|ConnectWorker' ./clients/)
}

# outage keeps the object store away from a cluster for long, and then kills a node.
outage() {
	(cd interop && INTEROP_OUTAGE=$OUTAGE go test -tags disable_grpc_modules,nightly -count=1 -timeout 1h -run Outages ./cluster/)
}

./interop/setup.sh
step sweeps "all tests, with whole sweeps" "once" make test
step tests "all tests, race detector" "$RACE_RUNS times" env CGO_ENABLED=1 go test -race -exec "$PWD/scripts/race-exec.sh" -count="$RACE_RUNS" -timeout 4h ./...
step models "model tests" "$CHECKS runs each" models
step fuzz "fuzzing, every target" "$FUZZTIME each" make fuzz FUZZTIME="$FUZZTIME"
step cuts "power cuts of the whole server under load" "$POWER_CUTS" cuts
step starts "a start after kill -9, 100 partitions of 20 sealed segments" "64 MiB each" ./scripts/starts.sh
step ext4 "power cuts of a real ext4, in an image" "all" ./scripts/ext4.sh
step kills "kill -9 of the process under load; of a server whose groups rebalance" "$KILL_ROUNDS; 2 x ${GROUP_KILLS:-10}" kills
step wal "the write-ahead log of streams against its model" "$WAL_RUNS" wal
step streams "streams in processes that are killed, and overtaken; lives of an engine" "$STREAM_KILLS; $TAKEOVERS; $LIVES" streams
step s3 "streams over a real S3 server and etcd: lives of an engine; processes killed; paused, and killed" "$LIVES; $STREAM_KILLS; 2 x $TAKEOVERS" s3
step restarts "writers of kafka-go over restarts, 30 s apart" "$RESTARTS" restarts
step versions "random schema versions" "$VERSION_SEEDS seeds" versions
step replicas "franz-go's suite with three replicas" "all" replicas
step keyed "kills, pauses, network cuts and an upgrade of three nodes, with 300 keyed partitions" "once" \
	env INTEROP_KEYED_PARTITIONS=300 go -C interop test -tags disable_grpc_modules -count=1 -parallel 1 -timeout 1h \
	-run '^Test(Kills|PausesAndNetworkCuts)LoseNothingAcknowledged$|RollingUpgrade' ./cluster/
step objects "franz-go's suite, Kafka Streams and Connect on object topics" "all" objects
step wipes "three nodes without disks, whose data directories are emptied at random" "${WIPE_RUNS:=10} x 15" \
	env INTEROP_WIPES=15 go -C interop test -tags disable_grpc_modules -count="$WIPE_RUNS" -timeout 2h -run WithoutDisksLosesNothing ./cluster/
step mirrors "promotions after random changes of a source" "$MIRROR_SEEDS seeds" \
	env MIRROR_SEEDS="$MIRROR_SEEDS" go test -count=1 -timeout 1h -run PromotionWithoutWarnings ./cmd/tidemark/command/
step mirrors "power cuts while a topic moves to object storage" "48 rounds" \
	env TIDEMARK_MOVE_ROUNDS=48 go test -count=1 -timeout 1h -run AMoveUnderLoad ./node/
step outage "a cluster without its object store, and with frozen members of etcd" "$OUTAGE" outage
step lakes "engines on tables with random names, types and changes" "${LAKE_SEEDS:=0:300}" \
	env LAKE_SEEDS="$LAKE_SEEDS" go -C interop test -count=1 -timeout 1h -run 'OnTheDefaultStore/random_tables' ./lake/
step tables "tables against their model while they are altered, rebuilt and killed" "${MODEL_SEEDS:=1:31}" \
	env MODEL_SEEDS="$MODEL_SEEDS" go -C interop test -count=1 -timeout 2h -run OnlyAnswersOfTheModel ./lake/
step memory "topics, tables, lakes, ingestion and queries under one memory limit" "$MEMORY_ROUNDS rounds" \
	env MEMORY_ROUNDS="$MEMORY_ROUNDS" go -C interop test -count=1 -timeout 1h -run EverythingAtOnce ./soak/
step json "JSON of changing shapes through kills, with a lake" "${JSON_SEEDS:=50} seeds" \
	env JSON_SEEDS="$JSON_SEEDS" go -C interop test -count=1 -timeout 1h -run JSONOfChangingShapes ./lake/
step sql "TPC-H and random queries beside DuckDB, on three nodes" "${SQL_SEEDS:=0:100}" \
	env SQL_SEEDS="$SQL_SEEDS" TPCH_SCALE=0.1 go -C interop test -count=1 -timeout 1h -run SQLEqualsDuckDB ./cluster/
step compat "every release, built and run; rolling upgrades with an outside etcd" "all" env COMPAT_RELEASES=all make compat
step interop "the recorded answers, asked of Apache Kafka again" "all" \
	env INTEROP_SERVER=kafka go -C interop test -count=1 -timeout 1h ./answers/
step interop "real clients and Apache Kafka" "all" make interop
exit $failed
