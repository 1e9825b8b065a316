#!/usr/bin/env bash
# Runs the published benchmarks, and writes their tables and charts into README.md and docs/, as bench/tables.tmpl lays them out. That
# takes over two hours, and needs root for the network namespaces. It refuses to write them unless all are of one commit of the
# product, and the machine was otherwise idle. With the same DIR, it repeats only those that failed, were disturbed or are missing.
# After a change to a benchmark itself, delete its DIR/NAME.json.
#
# With names, it runs those benchmarks or tools, and changes no page. The output of each is in DIR/NAME.txt.
# `bin/publish write DIR SECTION` then writes a single table.
#
#   bench/all.sh DIR [NAME...]
set -euo pipefail
output=$(realpath -m "${1:?usage: bench/all.sh DIR [NAME...]}")
shift
cd "$(dirname "$0")/.."

GOFLAGS="${GOFLAGS:-} $(scripts/goflags.sh)"
export CGO_ENABLED=0 GOFLAGS
export INTEROP_CACHE=${INTEROP_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/tidemark-interop} INTEROP_BINARY=$PWD/bin/tidemark

# package_bench PACKAGE PATTERN COUNT [FLAG...] runs Go benchmarks.
package_bench() { go test -run '^$' -bench "$2" -benchtime "$3" "${@:4}" "$1"; }
integration_bench() { package_bench ./internal/testing/integration "$@"; }
peer_bench() { (cd interop && package_bench ./heavy "$1" 1x -tags disable_grpc_modules,pebblegozstd,peers -timeout 1h); }
program() { (cd interop && go run "$@"); }
# python_bench VENV SCRIPT [ARGUMENT...] runs a benchmark whose client is a script of interop/peers.
python_bench() { program ./bench python "$@"; }
# as_figures repeats each metric of Go's benchmarks as a line of interop/bench/figure, which the main module cannot import.
as_figures() {
	awk -v OFS='\t' '{ print } /^Benchmark/ { sub(/-[0-9]+$/, "", $1); for (i = 3; i < NF; i += 2) print "figure", $1, $(i + 1), $i }'
}

published=(
	keys planes views large fluss writers sql load statements durable dashboard tpch loads replicaloads topics flusher ingest replicas failover starts distant capture coldreads restore
	network coordinator zones sustained keyed libraries
)

run_loads() { program ./bench loads -warm 110s -phase 1500ms; }
run_replicaloads() { program ./bench loads -replicas 3 -loads java,unthrottled -warm 60s -phase 1500ms; }
run_topics() { program ./bench -parts=throughput -servers=tidemark,kafka,kafka-flush -phase=2s -warm=50s; }
run_sustained() { program ./bench sustained; }
run_flusher() { program ./bench flusher -servers tidemark,kafka,kafka-flush -partitions 1000 -rounds 3 -phase 3s -warm 15s; }
run_starts() { program ./bench -parts=starts -servers=tidemark,kafka; }
run_replicas() { program ./bench/cluster -warmup 100s -duration 3s; }
run_keyed() { program ./bench/cluster -keyed floor,tidemark,kafka -partitions 300 -loads bulk -rounds 5 -warmup 100s; }
run_failover() { program ./bench/cluster -etcd failover -rounds 1; }
run_distant() { program ./bench/distant -run '(5,000/s|unthrottled|franz-go, 5,000/s.*250ms|WAL store.*|long tail.*)$'; }
run_fluss() { peer_bench 'Fluss/^(fluss|synced|tidemark)$'; }
run_writers() { peer_bench Writers; }
run_large() { peer_bench Fluss/large; }
run_keys() { peer_bench 'Keys/^(tenth|all|3million)$'; }
run_planes() { python_bench venv bench/planes.py 10 3; }
run_ingest() { python_bench venv bench/ingest.py 1000000 10 throughput,latency; }
run_capture() { python_bench venv-lake bench/capture.py rates latency; }
run_views() { python_bench venv bench/view.py view flink; }
run_sql() { peer_bench PostgresListener; }
run_load() { python_bench venv bench/postgres_load.py 500000 3; }
run_statements() { python_bench venv bench/postgres_statements.py 300 3; }
run_dashboard() { python_bench venv bench/small.py dashboard; }
run_tpch() { python_bench venv bench/small.py tpch; }
run_coldreads() { program ./bench/coldreads; }
run_restore() { package_bench ./internal/engine/kvtablet Failover 5x -timeout 1h | as_figures; }
run_network() { program ./bench/cluster -etcd network -rounds 2 -pause 250ms; }
run_coordinator() { program ./bench/cluster -etcd group -pause 250ms; }
run_durable() { program ./bench/libraries -run 'tablet: await' -rounds 5 && python_bench venv bench/postgres_statements.py 2000 5 'INSERT of a row'; }
run_libraries() { program ./bench/libraries; }
run_zones() { (cd interop && package_bench ./cluster BytesBetweenZones 1x) | as_figures; }

# The rest are tools, whose figures are not published.
run_endtoend() { program ./bench -parts=endtoend -servers=tidemark,kafka,kafka-flush -sustain=6s -warm=50s; }
run_cleaner() { program ./bench -parts=cleaner -servers=tidemark,kafka -rounds=5 -warm=40s; }
run_direct() {
	for tail in false true; do
		program ./bench -parts=throughput -workload=1k-none -servers=tidemark,tidemark-direct,kafka -phase=2s -warm=50s -tail=$tail
	done
}
run_cold() { program ./bench -parts=cold -servers=tidemark,kafka; }
run_groups() { program ./bench groups -settle 5s -idle 5s; }
run_profile() { INTEROP_BINARY="" program ./bench profile -phase 4s -warm 5s; } # builds a binary with symbols
run_library() { (cd interop && package_bench ./library LargeAppends 2x && package_bench ./library IdleAppend 25x); }
run_streams() { program ./bench/streams -phase 2s -bytes 268435456; }
run_tables() {
	integration_bench 'Table_Read$' 100x
	integration_bench 'Table_Write$' 20x
	integration_bench OneLookup 20000x
	package_bench ./internal/engine/logtablet Requests 1024x
}
run_widekeys() { peer_bench Keys/wide; }
run_appends() { peer_bench Appends; }
run_partitions() { integration_bench 'Partitioned|SmallWrites' 1x; }
run_aged() { python_bench venv bench/aged.py && package_bench ./tablet ShortPrograms 1x; }
run_flights() { (cd interop && TPCH_SCALE=0.1 package_bench ./flights 'IntoPyarrow|Memory|SQL' 1x); }
run_sorted() { (cd interop && package_bench ./lake SortedLake 1x); }
run_oldpartitions() { (cd interop && package_bench ./lake OldPartitions 1x -timeout 1h); }
run_puts() { package_bench ./objstore/dir LargeObjects 50x; }
run_bulk() { python_bench venv bench/bulk.py; }
run_disk() { package_bench ./internal/engine/partition BesideTheDisk 8x; }
run_calls() { python_bench venv bench/calls.py 2000000 5; }
run_scale() { python_bench venv-lake bench/scale.py; }
run_small() { python_bench venv bench/small.py query tables tpch; }
run_rebuild() { (cd interop && package_bench ./flights Rebuild 1x -timeout 1h); }
run_lake() {
	package_bench ./internal/engine/lake/laketable . 1x
	integration_bench AppendsDuringLakeRounds 1x
	(cd interop && package_bench ./lake Load 15x)
}
run_refresh() { python_bench venv bench/view.py history postgres; }
run_idleviews() { python_bench venv bench/view.py idle; }
run_console() { (cd interop && package_bench ./page Console 1x); }
run_http() { (cd interop && package_bench ./page HTTP 3s); }
run_manykeyed() {
	program ./bench/cluster -keyed floor,tidemark,release,kafka -warmup 100s
	program ./bench/cluster -keyed tidemark-tls,release-tls,kafka-tls -partitions 300 -warmup 100s
}
run_elections() { program ./bench/cluster -etcd elections -duration 30s -batch 1000000; }
run_transactions() { program ./bench transactions -servers tidemark,kafka-flush -warm 30s; }
run_security() { program ./bench/security -mib 256 -rounds 3 -quota-time 5s; }
run_rebalance() { program ./bench rebalance; }
run_share() { program ./bench/share -rounds 3; }
run_mirror() { peer_bench Mirror; }
run_tiered() { program ./bench/tiered -mib 1024 -rounds 3; }

# The command that records a benchmark's conditions calls this script again.
if [ "${1:-}" = --unrecorded ]; then
	"run_$2"
	exit
fi

names=("${@:-${published[@]}}")
declare -A peers=([fluss]=fluss [writers]=fluss [large]=fluss [mirror]=mirrormaker [capture]=connector [http]=httpbench [views]=flink [zones]=spring)
for name in "${names[@]}"; do
	declare -F "run_$name" >/dev/null || { echo "no benchmark is called $name; there are: $(compgen -A function run_ | cut -c5- | xargs)" >&2; exit 2; }
	if [ -n "${peers[$name]:-}" ]; then interop/setup.sh peers "${peers[$name]}"; fi
done
interop/setup.sh
make build
go -C interop build -o ../bin/publish ./bench/publish
mkdir -p "$output"
failed=0
for name in "${names[@]}"; do
	bin/publish run "$output" "$name" bench/all.sh "$output" --unrecorded "$name" || failed=1
done
((failed == 0)) || exit 1
(($# > 0)) || bin/publish write "$output"
