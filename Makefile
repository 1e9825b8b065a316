# Every target works from a clean clone on a machine that has Go (and, for tests with real clients, Python, Java, Maven, Node and npm).

GO      ?= go
VERSION ?=
LDFLAGS := -s -w $(if $(VERSION),-X github.com/tidemark-io/tidemark/cmd/tidemark/command.version=$(VERSION))
FUZZTIME ?= 60s
RACE_SECONDS ?= 120

MAKEFLAGS += --no-print-directory
export CGO_ENABLED := 0
export GOFLAGS := $(GOFLAGS) $(shell ./scripts/goflags.sh)

.PHONY: help build demo cluster cross release test race scenes verify nightly results compat compat-record lint docs setup
.PHONY: bench bench-kafka bench-flusher fuzz vulnerabilities clean

build: ## bin/tidemark, static
	@test -e bin/tidemark || echo 'Building bin/tidemark. With empty caches that takes three to eight minutes on two cores, and the compiler prints nothing meanwhile.'
	$(GO) build -ldflags '$(LDFLAGS)' -o bin/tidemark ./cmd/tidemark

help: ## this list
	@awk -F ':.* ## ' '/^[a-z-]+:.* ## / { printf "  %-16s %s\n", $$1, $$2 }' Makefile

demo: build ## writes and reads a topic and a table on a temporary server
	./bin/tidemark demo

cluster: build ## SeaweedFS and three nodes with embedded etcd on loopback, until Ctrl-C; STORAGE=object runs them without disks
	./interop/setup.sh seaweedfs
	cd interop && $(GO) run ./cluster/local -storage $(or $(STORAGE),disk)

cross: ## type-checks the other platforms
	$(GO) run ./internal/testing/crosscheck darwin/arm64 ./cmd/tidemark
	$(GO) run ./internal/testing/crosscheck windows/amd64 ./cmd/tidemark/command
	$(GO) run ./internal/testing/crosscheck linux/arm64 ./internal/listener/broker ./vfs/...

release: ## dist/: binaries for Linux and macOS (or PLATFORMS), checksums, unit file, dashboard; VERSION=v1.2.3
	GO='$(GO)' ./scripts/release.sh '$(or $(VERSION),$(shell sed -n 's/^var version = "\(.*\)"/\1/p' cmd/tidemark/command/version.go))'

# Many tests wait, so more of them run at a time than there are cores. The packages that take longest start first, so that they do not
# end alone.
CORES := $(shell getconf _NPROCESSORS_ONLN)
TEST_PACKAGES := ./internal/testing/integration ./internal/node ./internal/engine/stream ./cmd/tidemark/command ./...

# The library rapid reads these.
TEST_ENV := RAPID_SEED=$(or $(TEST_SEED),1) RAPID_CHECKS=$(if $(TEST_WHOLE),100,30)

# With this tag the core checks its invariants, and ends the process if one is violated.
test race: export GOFLAGS += -tags=disable_grpc_modules,pebblegozstd,tidemark_invariants

test: ## unit, property, fault and crash tests, with samples of long sweeps and fixed seeds
	$(TEST_ENV) $(GO) test -p $$(($(CORES) + 2)) -parallel $$(($(CORES) + 2)) -timeout 30m $(TEST_PACKAGES)

race: ## the race detector on the concurrent packages changed since the commit BASE, for RACE_SECONDS; needs a C compiler
	$(TEST_ENV) ./scripts/race-changed.sh $(RACE_SECONDS)

VERIFY := $(GO) run ./internal/testing/verify
scenes verify nightly compat-record: export INTEROP_BINARY := $(CURDIR)/bin/tidemark

scenes: build ## the releases' recordings, a real client for each protocol, a capture, and kills of three nodes
	$(VERIFY) -ci

verify: build ## the shards of scripts/shards.yaml, or those in SHARDS, that have not passed on this tree; AGAIN=1 also repeats those
	$(VERIFY) $(if $(AGAIN),-again) $(SHARDS)

nightly: build ## the same shards with larger counts, and a new seed each day
	$(VERIFY) -nightly $(if $(AGAIN),-again) $(SHARDS)

results: ## the last result of each shard of make verify
	@$(VERIFY) -results $(SHARDS)

compat: ## the documented interfaces and every release's stored data still work, and a cluster upgrades
	$(MAKE) verify SHARDS=compat AGAIN=1

compat-record: build setup ## writes interop/compat/testdata/VERSION anew for the last release, or for those in COMPAT_RELEASES
	cd interop && COMPAT_RECORD=1 $(GO) test -count=1 -timeout 90m -parallel 8 ./compat/

lint: ## formatting and vet; linters and type checkers on the files that scripts/unlinted.txt does not list
	cd interop/peers/older/go && GOWORK=off CGO_ENABLED=1 $(GO) vet ./...
	./scripts/lint.sh

docs: ## site/: the manual with search; fails on a broken link
	./scripts/site/build.sh

setup: ## installs the clients and servers that the tests in interop/ use
	./interop/setup.sh

bench: ## benchmarks of the parts; compare two runs with benchstat
	$(GO) test -run '^$$' -bench . -benchmem ./batch/ ./kafkalog/ ./internal/engine/partition/ ./internal/listener/broker/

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

clean: ## removes bin/ and dist/
	rm -rf bin dist
