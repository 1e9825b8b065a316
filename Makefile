# Every target works from a clean clone on a machine that has Go (and, for interop, Python, Java, Maven, Node and npm).

GO      ?= go
VERSION ?=
LDFLAGS := -s -w $(if $(VERSION),-X github.com/tidemark-io/tidemark/cmd/tidemark/command.version=$(VERSION))
FUZZTIME ?= 60s
CUTS    ?= 100
CUTS_SEED ?= $(shell date +%s)

MAKEFLAGS += --no-print-directory
export CGO_ENABLED := 0
export GOFLAGS := $(GOFLAGS) $(shell ./scripts/goflags.sh)

.PHONY: build demo cluster release cross test race race-build compat compat-api compat-servers compat-upgrade compat-record cuts ext4 starts lint docs
.PHONY: precheck setup interop interop-build repeat vulnerabilities peers bench bench-kafka bench-flusher nightly fuzz clean

build: ## bin/tidemark, static
	@test -e bin/tidemark || echo 'Building bin/tidemark. With empty caches that takes three to eight minutes on two cores, and the compiler prints nothing meanwhile.'
	$(GO) build -ldflags '$(LDFLAGS)' -o bin/tidemark ./cmd/tidemark

demo: build ## writes and reads a topic and a table on a temporary server
	./bin/tidemark demo

cluster: build ## SeaweedFS and three nodes with embedded etcd on loopback, until Ctrl-C; STORAGE=object runs them without disks
	./interop/setup.sh seaweedfs
	cd interop && $(GO) run ./cluster/local -storage $(or $(STORAGE),disk)

cross: ## type-checks the other platforms
	$(GO) run ./internal/testing/crosscheck darwin/arm64 ./cmd/tidemark
	$(GO) run ./internal/testing/crosscheck windows/amd64 ./cmd/tidemark/command
	$(GO) run ./internal/testing/crosscheck linux/arm64 ./broker ./vfs/...

release: ## dist/: binaries for Linux and macOS (or PLATFORMS), checksums, unit file, dashboard; VERSION=v1.2.3
	GO='$(GO)' ./scripts/release.sh '$(or $(VERSION),$(shell sed -n 's/^var version = "\(.*\)"/\1/p' cmd/tidemark/command/version.go))'

# Many tests wait, so more of them run at a time than there are cores. The packages that take longest start first, so that they do not
# end alone.
CORES := $(shell getconf _NPROCESSORS_ONLN)
TEST_PACKAGES := ./internal/testing/integration ./node ./stream ./cmd/tidemark/command ./...

test: ## unit, property, fault and crash tests; TEST_WHOLE=1 runs long sweeps whole, and not a sample
	$(GO) test -p $$(($(CORES) + 2)) -parallel $$(($(CORES) + 2)) -timeout 30m $(TEST_PACKAGES)

precheck: ## lint, types, apidiff, the house rules and docs; then the packages changed since the commit BASE, with the race detector
	./scripts/precheck.sh

repeat: build setup ## the tests that are new since the commit BASE, REPEATS times each
	./scripts/repeat.sh

# The packages that share state between goroutines, the slowest first so that they do not end alone on one core. Those that only
# call them, and the tests of whole nodes, run under the race detector in `make nightly`.
RACE_PACKAGES := ./stream ./stream/internal/cache ./stream/internal/wal ./tableclient \
	./kafkalog ./internal/kafka/filecache ./internal/kafka/index ./partition ./broker ./coordinator/runner ./meta ./objstore ./internal/ingest \
	./internal/lake/lakehost ./internal/mirror/mirrorfetch ./internal/placement/supervisor \
	./internal/schema/registry \
	$(addprefix ./internal/cluster/,controller replication) \
	$(addprefix ./internal/base/,budget lazymem parallel readcache) $(addprefix ./internal/topic/,hosting objecttopic tier topicmove) \
	$(addprefix ./internal/table/,flightlimit kvtablet logstats rebuild storecatalog streamhost tableservice tablet tablethost)

# Exhaustive sweeps of files and bytes, and tests of other processes: slow under the race detector, which has little to find there.
RACE_SKIP := DecodingNeverTakesMore|FiveThousandTopics|ChangedBytesAreRefused|WithAnyByteChanged
RACE_SKIP := $(RACE_SKIP)|BehindADamagedOneOfAnySize|AnOpenOfWhichAnyCallFails|EveryFailingCallLeaves|EveryByteOfAnIndex
RACE_SKIP := $(RACE_SKIP)|APowerCutAtEveryWrite|WhatASyncCoveredAfterAnyFailure|APowerCutWhileManyLogs|APowerCutAtAnyMomentOfAChange
RACE_SKIP := $(RACE_SKIP)|ARepairTurnsNoTransaction|ASplit.*Interrupted|AgreesWithItsUncompactedTwin
RACE_SKIP := $(RACE_SKIP)|SnappyAgreesWithTheLibrary|LargeBatchesSpanBlocks

# Long runs of code that shorter tests also run concurrently.
RACE_SKIP := $(RACE_SKIP)|AColdScanComesClose|HalvesABatchWithTooManyChanges

RACE_LEFT := $(filter-out $(RACE_DONE),$(RACE_PACKAGES))

race: ## the concurrent packages, except those in RACE_DONE, with the race detector; needs a C compiler
	$(if $(RACE_LEFT),,exit 0;) CGO_ENABLED=1 STREAM_WAL_RUNS=100 LOG_FAULT_RUNS=20 $(GO) test -race -p $$(($(CORES) + 1)) -exec '$(CURDIR)/scripts/race-exec.sh' \
		-short -skip '$(RACE_SKIP)' -timeout 20m $(RACE_LEFT)

race-build: ## compiles what race needs, and links nothing
	CGO_ENABLED=1 $(GO) list -race -export -test -deps $(RACE_PACKAGES) >/dev/null

# One after the other: the upgrade's load is not paced, so beside the others it lasts longer and takes more processor time.
compat: compat-api compat-servers compat-upgrade ## every release's API, commands, routes, metrics and stored data still work, and a cluster upgrades

compat-api: build ## builds the last release, or those in COMPAT_RELEASES, and compares their Go API; starts no server
	cd interop && $(GO) test -count=1 -timeout 90m -run ExportedGoAPI ./compat/

compat-servers: build setup
	cd interop && $(GO) test -count=1 -timeout 90m -parallel 8 -skip ExportedGoAPI ./compat/

compat-upgrade: build setup
	cd interop && $(GO) test -count=1 -timeout 90m -parallel 1 -run RollingUpgrade ./cluster/

compat-record: build setup ## writes interop/compat/testdata/VERSION anew for the last release, or for those in COMPAT_RELEASES
	cd interop && COMPAT_RECORD=1 $(GO) test -count=1 -timeout 90m -parallel 8 -skip ExportedGoAPI ./compat/

cuts: ## 100 power cuts of the whole server under load, others each time; CUTS=10000 is the full count, CUTS_SEED=n repeats a run
	NODE_POWER_CUTS=$(CUTS) NODE_POWER_CUTS_SEED=$(CUTS_SEED) $(GO) test -count=1 -timeout 3h -run PowerCutsUnderLoad ./node/

ext4: ## power cuts of a real ext4; needs root and a loop device
	./scripts/ext4.sh

starts: ## a start after kill -9 with 128 GiB of records, of which it reads the active segments; takes 2 GiB of a disk
	./scripts/starts.sh

lint: ## formatting and vet; linters and type checkers on files newer than 58bf6dd
	cd interop/peers/older/go && CGO_ENABLED=1 $(GO) vet ./...
	./scripts/lint.sh

docs: ## site/: the manual with search; fails on a broken link
	./scripts/site/build.sh

setup: ## installs the peers of interop and compat
	./interop/setup.sh

interop-build: ## compiles what interop needs, and links nothing
	cd interop && $(GO) list -export -test -deps ./... >/dev/null

# A pipe loses the exit code, so a failure prints a line that is not JSON, on which interop/timing fails.
TIMED_TEST = sh -c '"$$@" || echo "go test exited with $$?"' - $(GO) test -json -count=1 -exec '$(CURDIR)/scripts/timed-exec.sh'

interop compat-api compat-servers compat-upgrade compat-record: export INTEROP_BINARY := $(CURDIR)/bin/tidemark
interop: build setup ## real clients, a real Apache Kafka, kill -9, and faults of the machine; installs the peers first
	cd interop && { \
		$(TIMED_TEST) -p 2 -timeout 60m -skip RollingUpgrade ./cluster $$($(GO) list ./... | grep -Ev '/(faults|compat)$$'); \
		$(TIMED_TEST) -timeout 10m ./faults/; \
	} | $(GO) run ./timing -verbose faults

peers repeat: export INTEROP_BINARY := $(CURDIR)/bin/tidemark
peers: build ## tests against peers that take too long to install for CI; those of the image, chart and alerts need root
	./interop/setup.sh peers
	cd interop && INTEROP_SEAWEEDFS=pinned $(GO) test -count=1 -timeout 60m ./s3/
	cd interop && $(GO) test -tags disable_grpc_modules,peers -count=1 -timeout 3h -bench . -benchtime 1x -p 1 ./heavy/ ./capture/
	cd interop && $(GO) test -tags disable_grpc_modules,peers -count=1 -timeout 120m ./deploy/

bench: ## benchmarks of the parts; compare two runs with benchstat
	$(GO) test -run '^$$' -bench . -benchmem ./batch/ ./kafkalog/ ./partition/ ./broker/

bench-kafka: ## the whole server beside Apache Kafka; bench/all.sh runs the published benchmarks
	./interop/setup.sh
	cd interop && $(GO) run ./bench

bench-flusher: ## acknowledgements by the number of partitions written to at once, beside Apache Kafka
	./interop/setup.sh
	cd interop && $(GO) run ./bench flusher

fuzz: ## every fuzz target for FUZZTIME each
	./scripts/fuzz.sh $(FUZZTIME)

vulnerabilities: ## fails if the server calls code with a known vulnerability; reads Go's vulnerability database
	$(GO) run golang.org/x/vuln/cmd/govulncheck@v1.10.0 -tags disable_grpc_modules,pebblegozstd ./...

nightly: ## the full counts; takes hours
	./scripts/nightly.sh

clean:
	rm -rf bin dist
