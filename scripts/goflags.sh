#!/usr/bin/env bash
# Prints the GOFLAGS of every build, so that all share their compiled packages.
set -euo pipefail

# make lint runs vet. The first tag drops the GCS client's unused gRPC extras, and the second keeps Pebble from compiling zstd in C
# when the race detector turns cgo on. Binaries are stripped, and debugging information costs a fifth of the compiler's time.
flags=(-trimpath -vet=off '-tags=disable_grpc_modules,pebblegozstd' -gcflags=all=-dwarf=false)

# Inlining takes a third to a half of the time to compile these, and gains little in them.
not_inlined=(
	# Parquet uses this only for dictionary arrays and fixed-size lists.
	github.com/apache/arrow-go/v18/arrow/compute/internal/kernels
	# pgconn takes one constant from this.
	github.com/jackc/pgx/v5/pgtype
	# The clients of object stores and their tracing only prepare requests. The standard library hashes and sends the data.
	github.com/aws/... github.com/Azure... gocloud.dev/...
	cloud.google.com/... google.golang.org/api/... google.golang.org/genproto/... github.com/google/s2a-go/...
	go.opentelemetry.io/... github.com/felixge/httpsnoop
)
for package in "${not_inlined[@]}"; do
	flags+=("'-gcflags=$package=-dwarf=false -l'")
done

# has_memory BYTES: whether the machine, and the container if there is one, are known to have that much.
has_memory() {
	local pages file limit
	pages=$(getconf _PHYS_PAGES 2>/dev/null) || return 1
	for file in /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes; do
		limit=$(cat "$file" 2>/dev/null) || continue
		[[ $limit == max ]] || ((limit >= $1)) || return 1
	done
	((pages * $(getconf PAGESIZE) >= $1))
}

# With memory to spare, each compiler and linker collects garbage only at this size. Their output is the same, and -toolexec keeps
# the variables from tests and servers. A user's own GOGC or GOMEMLIMIT is left in force.
heap=$((2 << 30))
cores=$(getconf _NPROCESSORS_ONLN 2>/dev/null) || cores=1
if [[ -z ${GOGC:-}${GOMEMLIMIT:-} ]] && has_memory $((heap * (cores + 2))); then
	flags+=("'-toolexec=env GOGC=off GOMEMLIMIT=$heap'")
fi

echo "${flags[*]}"
