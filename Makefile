# Millrace. `make` alone lists the everyday targets, and `make help-all` lists all.
# Single measurements and drills are in test/drills.mk.

GO       ?= go
DATA     ?= data
ARGS     ?=
FUZZTIME ?= 30s
PACKAGES ?= 3
BASE     ?= main

# Versions of the tools that `go run` fetches. tools/go.mod has the others.
GOLANGCI_LINT = github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.16.0
GOVULNCHECK   = v1.11.0
CYCLONEDX     = v1.10.0
NFPM          = v2.48.0
BENCHSTAT     = v0.0.0-20260929162123-406019bb8b68

# Without cgo the binary is static. Only the race detector and test-cgo need cgo.
export CGO_ENABLED = 0
race race-all test-cgo: export CGO_ENABLED = 1

# Every command gets -trimpath. Otherwise the build and the tests would each compile all
# dependencies, because the build cache keeps results by flags.
export GOFLAGS := $(strip $(GOFLAGS) -trimpath)

.DEFAULT_GOAL := help

##@ Everyday

# VCS=true writes the commit into the binary, for `millrace version`. Where git refuses the
# repository, for example because another user owns it, the go command would refuse to
# build, so that VCS is false there.
VCS ?= $(if $(shell git rev-parse HEAD 2>/dev/null),true,false)

build: ## Build bin/millrace, static
	$(GO) build -buildvcs=$(VCS) -o bin/millrace ./cmd/millrace

run: build ## Build and start one node on 127.0.0.1:6379, data in $(DATA)
	bin/millrace server --data $(DATA) $(ARGS)

dev: build ## Start a local cluster of three nodes
	bin/millrace dev $(ARGS)

# test/runner runs go test without the tests that a list names, and says what was skipped.
# make lint runs vet, so the tests need not.
RUNNER = $(GO) run ./test/runner

# These tests mostly wait, so eight packages run at once, the slowest first.
test-quick: ## The tests that start no process, shortened; little more than a minute
	$(RUNNER) -without test/long.txt,test/slow.txt -- -short -vet=off -p 8 -parallel 8 ./router ./shard ./stream/test ./state/... ./node ./node/internal/peer ./raftlog \
		$$($(GO) list ./... | grep -vE '^millrace/($(WITH_SERVERS))$$')

# The packages whose tests start servers or other processes.
WITH_SERVERS = examples/.*|test/(abuse|chaos/netlab|cluster.*|examples|frameworks|packages|releases)|test/compat/(clients|diff|golden|suites|twins)

# All clusters of the tests run the one binary that TEST_SERVER names. -count=1 ignores cached
# results, because the cache does not know that this binary changed.
test test-pkg cover test-all: export TEST_SERVER = $(CURDIR)/bin/millrace
TESTS = -count=1 -vet=off -timeout 30m

# Both lists begin with the slowest packages. go test runs a package once, even if a list has it twice.
CLUSTER_PACKAGES = $(addprefix ./test/cluster/,faults placement imports streams features operation backups resources tiering ...)
OTHER_PACKAGES   = ./stream/test ./state ./test/compat/... ./shard $$($(GO) list ./... | grep -vE '^millrace/test/cluster(/|$$)')

# Most tests wait for clusters, so several run at once. With more than four tests of test/cluster, two processors starve
# the nodes. So its folders have a go test of their own, beside that of the others: two folders at once, and two tests in each.
# RAPID_CHECKS is the number of random cases of each property; make test-long takes rapid's 100.
test: export RAPID_CHECKS ?= 50
test: build ## The tests that need nothing but Go, without the long ones
	@$(MAKE) --no-print-directory --keep-going -j2 test-clusters test-others
	$(GO) test -C examples/gotest -count=1 .

test-clusters:
	$(RUNNER) -without test/long.txt -- $(TESTS) -p 2 -parallel 2 $(CLUSTER_PACKAGES)

test-others:
	$(RUNNER) -without test/long.txt -- $(TESTS) -p $(PACKAGES) -parallel 4 $(OTHER_PACKAGES)

# The server is built first, so that a package that starts clusters tests this tree.
test-pkg: build ## The tests of one package, the long ones too (PKG=./shard, RUN=TestName, ARGS=-v)
	@test -n "$(PKG)" || { echo "usage: make test-pkg PKG=./shard [RUN=TestName] [ARGS=-v]"; exit 2; }
	$(GO) test $(TESTS) -parallel 4 $(PKG) -run '$(value RUN)' $(ARGS)

lint: ## Formatting, go.mod, vet and the linters of .golangci.yml
	@test -z "$$(gofmt -l .)" || { echo "not gofmt-ed:"; gofmt -l .; exit 1; }
	$(GO) mod tidy -diff
	$(GO) vet ./...
	$(GO) vet -tags faults ./node/... ./cmd/...
	$(GO) vet -tags mutants ./internal/base/mutant
	$(GO) run $(GOLANGCI_LINT) run --allow-serial-runners ./...

gate: ## All that a change must pass (.ci/run); installs Debian packages when run as root
	bash .ci/run

docs: ## Rewrite the pages that are made from code
	$(GO) test ./admin -run TestProblemsPage -rewrite
	$(GO) test ./router -run 'TestCommandsPage|TestParametersPage' -rewrite
	$(GO) test ./node -run TestMetrics -rewrite
	$(GO) test ./deploy/helm -rewrite
	$(GO) test ./cmd/millrace ./test/docs -run TestReference -rewrite

clean: ## Remove everything that make built, but not the secrets of make compose
	rm -rf bin

help:
	@awk -F ':.*## ' '/^##@ / && sections++ { exit } $(PRINT_TARGET)' Makefile
	@printf '\nmake help-all lists the other targets.\n'

help-all:
	@awk -F ':.*## ' '/^##@ / { printf "\n%s\n", substr($$0, 5) } $(PRINT_TARGET)' $(MAKEFILE_LIST)

PRINT_TARGET = /^[a-z-]+:.*\#\# / { printf "  %-16s %s\n", $$1, $$2 }

##@ More tests

# -short shortens or skips tests of one goroutine, where the race detector finds nothing. All tests of
# the packages in SEQUENTIAL are of that kind; those of shard and router run their code in several goroutines.
SEQUENTIAL = internal/(keyspace|txn|format|lang|protocol|kv)|router/(courier|fanout|internal/(merged|stop))|node/placement|shard/internal/(format|writeback)
RACE = -race -short -count=1 -vet=off -parallel 2 -timeout 30m

race: ## The race detector on the concurrent packages and on a few real clusters; needs a C compiler
	$(RUNNER) -without test/long.txt,test/slow.txt -- $(RACE) -p 3 ./shard ./router \
		$$($(GO) list ./node/... ./raftlog/... ./transfer/backup ./transfer/legacy ./router/... ./shard/... ./internal/... | grep -vE '^millrace/($(SEQUENTIAL))')
	$(RUNNER) -- $(RACE) -p 1 -run '^Test($(RACE_CLUSTERS))$$' $(addprefix ./test/cluster/,faults placement streams operation)

RACE_CLUSTERS = KillNodes|StopAndMove|GroupOverAllShards|UsersOnAllNodes|TimeWakesBlockedReaders

test-long: ## All that the gate leaves out: test-all, test-cgo, race-all, cross, mutants, chaos-short, abuse-short; goes on after a failure
	$(MAKE) -j1 --keep-going test-all test-cgo race-all cross mutants chaos-short abuse-short

# With TEST_LONG, some tests make more rounds. Each folder of test/cluster runs alone, because its long tests send gigabytes,
# and require that no node is starved until it loses a leadership.
LONG_TESTS = -count=1 -vet=off -parallel 4 -timeout 1h

test-all: build ## make test with the long tests and more seeds
	TEST_LONG=1 $(RUNNER) -- $(LONG_TESTS) -p 1 $(CLUSTER_PACKAGES); failed=$$?; \
	TEST_LONG=1 $(RUNNER) -- $(LONG_TESTS) -p 4 $(OTHER_PACKAGES) && exit $$failed

test-cgo: ## The memory budget of a server that is built with cgo, as by a plain go build; needs a C compiler
	TEST_SERVER= $(RUNNER) -- $(LONG_TESTS) -run '^Test(Large(Values|Transactions|CommandsAtOnce)|ThreadsShareFreedBlocks)$$' ./test/cluster/resources ./cmd/millrace

race-all: ## The race detector on all packages and all clusters
	$(RUNNER) -- $(RACE) -p 2 $$($(GO) list ./... | grep -vE '^millrace/(stream|state|internal/(keyspace|txn))(/|$$)')

# The tests of test/cluster would add nothing, because their servers are other processes.
cover: build ## Run the tests with coverage, and print the functions that they do not reach
	$(RUNNER) -- -coverprofile=bin/coverage.out $(TESTS) -p 4 -parallel 4 $(OTHER_PACKAGES)
	@$(GO) tool cover -func=bin/coverage.out | awk '$$NF == "0.0%" || $$1 == "total:"'

fuzz: ## Every fuzz target for FUZZTIME (30s)
	./test/fuzz.sh $(FUZZTIME)

books: ## Account for every entry of a group under random trims, moves and failovers, for an hour (DURATION, SEED)
	$(GO) test ./test/books -count=1 -v -timeout 0 -failfast -seed $(or $(SEED),$$(date +%s)) -duration $(or $(DURATION),1h)

mutants: ## Run tests against the wrong implementations of internal/base/mutant; each must fail (ARGS="a b": only those)
	$(GO) run ./test/mutants $(ARGS)

golden: ## Rewrite the expected replies of the command scripts; look at the diff
	$(GO) test $(dir $(wildcard ./state/scripts_test.go ./state/*/scripts_test.go ./state/internal/*/scripts_test.go ./stream/scripts_test.go)) -run '^TestScripts$$' -rewrite

monitoring-test: build ## The console in Chromium, top in tmux, and the metrics in Prometheus; needs the packages of .ci/run
	cd test/monitoring && $(GO) test -count=1 . $(ARGS)

##@ Checks

check: lint cross licenses-check vulncheck sbom ## All checks that run no test: lint, cross, licenses-check, vulncheck, sbom

cross: cross-darwin ## make cross-darwin, and compile for linux/arm64
	GOOS=linux GOARCH=arm64 $(GO) build ./...

cross-darwin: ## Compile with the tests for darwin/arm64: another system and another processor in one build
	GOOS=darwin GOARCH=arm64 $(GO) vet ./...

licenses-check: ## Compare the licences of all dependencies with THIRD_PARTY_LICENSES.md
	./tools/licenses.sh | diff -u THIRD_PARTY_LICENSES.md - || { echo "run make licenses, and look at the diff"; exit 1; }

licenses: ## Rewrite THIRD_PARTY_LICENSES.md
	@mkdir -p bin
	./tools/licenses.sh >bin/licenses.md && mv bin/licenses.md THIRD_PARTY_LICENSES.md

vulncheck: ## Look for known vulnerabilities in the code that is called
	VULNCHECK=$(VULNCHECK) ./tools/vulncheck.sh $(GOVULNCHECK) ./...

sbom: build ## List the modules in bin/millrace for scanners, in bin/millrace.cdx.json (CycloneDX)
	./tools/sbom.sh $(CYCLONEDX) bin/millrace

##@ Compatibility

clients: ## Every client of test/compat/clients against three nodes; needs the packages of .ci/run and network namespaces (ARGS="-v -run Outages")
	$(GO) test ./test/compat/clients -count=1 -timeout 15m -installed $(ARGS)

examples: ## Run the programs of examples/clients against three nodes and kill the leader (ARGS=-all: Java and Rust must run too)
	$(GO) test ./test/examples -run 'TestExamples|TestApplications' -count=1 -v -timeout 15m -installed $(ARGS)

# The runs mostly wait, so four go at once.
frameworks frameworks-short: export TEST_SERVER = $(CURDIR)/bin/millrace
frameworks: build ## Celery, RQ, Sidekiq, Laravel, Symfony Messenger, asynq, redsync, Centrifuge and rsyslog with killed leaders, planned stops, large jobs and full disks; see docs/how-to/frameworks.md (ARGS="-run Jobs")
	$(GO) test ./test/frameworks -count=1 -v -parallel 4 -timeout 1h -skip TestShort -installed $(ARGS)

frameworks-short: build ## Celery with one killed leader, which the gate runs; needs python3-celery and python3-redis
	$(GO) test ./test/frameworks -count=1 -v -run TestShort -installed

diff: ## Compare a million replies with redis-server's (COMMANDS=1000000)
	$(GO) test ./test/compat/diff -run TestRedis -count=1 -v -timeout 2h -commands=$(or $(COMMANDS),1000000)

compat: ## make diff with a newer Redis, which it builds first from Debian's source
	REDIS86=$$(test/compat/redis86.sh) $(GO) test ./test/compat/diff -count=1 -v -timeout 2h -commands=$(or $(COMMANDS),1000000)

suites: ## Run Redis's own tests against a node; builds Redis first, as make compat does, and needs tclsh
	REDIS86=$$(test/compat/redis86.sh) $(GO) test ./test/compat/suites -count=1 -v -timeout 20m

migrate-sources: ## Run the tests of import against Redis 6.0, 7.0 and 8.6 and Valkey 8 and 9, from Debian's archive
	set -e; for get in "command -v redis-server" test/compat/redis86.sh "test/compat/unpack.sh redis bullseye" \
			"test/compat/unpack.sh valkey trixie" "test/compat/unpack.sh valkey sid"; do \
		server=$$($$get); $$server --version; \
		$(GO) test ./test/cluster/imports -run 'TestImport|TestMigration' -count=1 -source=$$server; \
	done

# build-old builds the server of the commit or tag $(1) as bin/old/millrace.
define build-old
rm -rf bin/old && mkdir -p bin/old/source
git archive $(1) | tar -x -C bin/old/source
cd bin/old/source && $(GO) build -buildvcs=false -o ../millrace ./cmd/millrace
rm -rf bin/old/source
endef

refused: build ## Show that this version and release 1.1 refuse each other, and that a restart of all nodes upgrades
	$(call build-old,b7bace4)
	$(GO) test ./test/cluster/operation -run 'TestRefused(Upgrade|Join|Source)$$' -count=1 -refused=$(CURDIR)/bin/old/millrace

mixed: build ## Upgrade three nodes from the commit or tag OLD, of 1.2 or later, to this version and back, under load
	@test -n "$(OLD)" || { echo "usage: make mixed OLD=<commit or tag>"; exit 2; }
	$(call build-old,$(OLD))
	$(GO) test ./test/cluster/operation -run 'TestMixed(Mirrors)?$$' -count=1 -v -timeout 20m -old=$(CURDIR)/bin/old/millrace
	$(GO) test ./test/compat/diff -run TestThreeNodes -count=1 -timeout 20m -commands=$(or $(COMMANDS),100000) -old=$(CURDIR)/bin/old/millrace

##@ Benchmarks

bench: ## Compare Millrace with Redis and NATS JetStream on this machine (ARGS="-quick")
	$(GO) build -o bin/judge ./test/bench/judge
	bin/judge $(ARGS)

bench-compare: ## Compare the Go benchmarks of BASE (main) and this tree (PKG, BENCH, COUNT)
	./tools/bench-compare.sh $(BENCHSTAT) $(BASE)

##@ Faults and overload

chaos-short: ## Break a cluster of three for a minute and check all invariants (DURATION, REPLAY, SEED)
	$(GO) build -o bin/chaos ./test/chaos
	bin/chaos -duration $(or $(DURATION),60s) -replay $(or $(REPLAY),15s) -nodes $(or $(NODES),3) -shards $(or $(SHARDS),4) -seed $(or $(SEED),0) -rate 4000 $(ARGS)

chaos: ## Break a cluster of five in every known way for an hour (DURATION, SEED, NODES, SHARDS)
	$(GO) build -o bin/chaos ./test/chaos
	bin/chaos -duration $(or $(DURATION),1h) -replay $(or $(REPLAY),2m) -nodes $(or $(NODES),5) -shards $(or $(SHARDS),9) -seed $(or $(SEED),0) -era 6m -rate 4000 $(ARGS)

chaos-long: ## make chaos four times, each with a new seed, before a release
	for run in 1 2 3 4; do $(MAKE) chaos SEED=0 || exit; done

abuse-quick: ## Five patterns of make abuse, which the gate runs
	$(RUNNER) -- -count=1 -vet=off ./test/abuse -abuse=exec-of-ranges,many-half-words,unread-ranges,flood-of-writes,strangers -abuse-redis=false

abuse-short: ## The worst patterns of make abuse, for a minute or two
	$(MAKE) abuse ABUSE=short

abuse: ## Clients that do their worst to three nodes with little memory (ABUSE=long, or names of patterns; ARGS="-abuse-large-rate 1mb")
	$(GO) test ./test/abuse -count=1 -v -timeout 1h -abuse=$(or $(ABUSE),long) $(ARGS)

##@ Documentation

site: ## Build the documentation as a site in bin/site, and check its links; needs mkdocs
	@command -v mkdocs >/dev/null || { echo "install the packages mkdocs and mkdocs-material"; exit 1; }
	PYTHONDONTWRITEBYTECODE=1 mkdocs build --strict

screenshots: ## Rewrite the pictures in docs/images
	$(MAKE) monitoring-test ARGS="-run TestPictures -pictures $(CURDIR)/docs/images"

dump-demo: build ## Write a few entries and print the data directory
	./test/dump-demo.sh

##@ Images, packages and releases

# Only make release gives its files the plain version. A snapshot, such as 1.0.0-snapshot.g02a7af59, sorts below it.
VERSION  = $(shell cat internal/base/version/VERSION)
SNAPSHOT = $(firstword $(subst -, ,$(VERSION)))-snapshot$(addprefix .g,$(shell git rev-parse --short HEAD 2>/dev/null))

DIST  = NFPM=$(NFPM) CYCLONEDX=$(CYCLONEDX) VCS=$(VCS) ./tools/release.sh
IMAGE = GO=$(GO) ./deploy/image/zoneinfo.sh bin/image/zoneinfo && $(GO) run -C deploy/image . -zoneinfo $(CURDIR)/bin/image/zoneinfo \
	-version $(SNAPSHOT) -license $(CURDIR)/LICENSE -license $(CURDIR)/THIRD_PARTY_LICENSES.md

image: ## Build the image millrace:dev for this processor, and load it into Docker; pulls no other image
	GOOS=linux $(GO) build -buildvcs=$(VCS) -o bin/image/millrace ./cmd/millrace
	$(IMAGE) -docker $(CURDIR)/bin/image/docker.tar -name millrace:dev $(CURDIR)/bin/image/millrace
	docker load -q -i bin/image/docker.tar

image-oci: ## Write the image for amd64 and arm64 to bin/millrace.oci.tar, without Docker; prints its digest
	GOOS=linux GOARCH=amd64 $(GO) build -buildvcs=$(VCS) -o bin/image/amd64 ./cmd/millrace
	GOOS=linux GOARCH=arm64 $(GO) build -buildvcs=$(VCS) -o bin/image/arm64 ./cmd/millrace
	$(IMAGE) -oci $(CURDIR)/bin/millrace.oci.tar $(CURDIR)/bin/image/amd64 $(CURDIR)/bin/image/arm64

image-check: ## Test the program that writes the image
	$(GO) test -C deploy/image -count=1 .

image-test: image image-check ## Run the image and each profile of deploy/compose-user, and build the image twice
	$(GO) test ./test/packages -count=1 -v -timeout 30m -run 'TestImage|TestCompose' -containers $(ARGS)

COMPOSE ?= $(if $(shell command -v docker-compose),docker-compose,docker compose)

compose: image ## Start three nodes in containers on this machine, and print how to log in and stop; pulls nothing
	@COMPOSE="$(COMPOSE)" ./deploy/compose/up.sh

compose-test: image ## Three containers: log in as make compose says, write, kill the leader, check
	./deploy/compose/secrets.sh
	$(GO) test ./deploy/compose -count=1 -v -timeout 10m -compose

# Most of these tests wait for pods, so that all of them run at once.
helm-test: build ## Lint and render the Helm chart, then run its pods and roll them under load; needs root and promtool (ARGS=-short: no pods)
	cd test/deploy && $(GO) test -count=1 -v -parallel 8 -timeout 20m . $(ARGS)

kube-test: build ## Run the Helm chart in a real Kubernetes, which it builds first; needs root, Debian and cgroup v1 (ARGS="-run Upgrade")
	./test/kube/build.sh
	cd test/kube && $(GO) test -exec ./isolate.sh -count=1 -v -parallel 4 -timeout 40m . $(ARGS)

unit-check: ## Let systemd-analyze judge the unit of systemd
	$(GO) test ./test/packages -count=1 -run TestUnit -systemd

# PREFIX=~/.local needs no root. make does not expand the ~ itself, and not every shell does.
PREFIX ?= /usr/local
BINDIR  = $(DESTDIR)$(patsubst ~/%,$(HOME)/%,$(PREFIX)/bin)

install: build ## Build, and copy the program to PREFIX/bin (/usr/local/bin; PREFIX=~/.local needs no root)
	@./tools/install.sh bin/millrace "$(BINDIR)"

uninstall: ## Remove the program from PREFIX/bin; data stays
	rm -f "$(BINDIR)/millrace"

packages: ## Write a .deb, an .rpm and an archive for this processor to bin/dist (FULL=1: all files of a release)
	$(DIST) $(SNAPSHOT) $(if $(FULL),all)

packages-test: ## Install, run, upgrade and purge the packages in bin/dist, in a container with systemd; needs root
	$(GO) test ./test/packages -count=1 -v -timeout 30m -run 'TestUnit|TestDist' -systemd -dist $(CURDIR)/bin/dist $(ARGS)

release-notes: ## Print the notes of the release; fails without a clean tree, the tag of its version and its section in CHANGELOG.md
	@./tools/release-notes.sh

# vulncheck is no prerequisite, because `make check release` would then run it only once, and as optional.
release: release-notes ## Test the tag of this commit, and write its files to bin/dist; uploads nothing (VULNCHECK=optional: even if that check cannot run; OLD_GO=allowed: even with an outdated Go)
	@./tools/go-patch.sh
	$(MAKE) vulncheck VULNCHECK=$(or $(VULNCHECK),required)
	$(MAKE) test
	$(DIST) $(VERSION) all
	./tools/release-notes.sh >bin/dist/NOTES.md

include test/drills.mk

# No target is a file, although some have the name of a directory. This line reads
# both files, so it must follow the include.
.PHONY: $(shell sed -n 's/^\([a-z][a-z-]*\):.*/\1/p' $(MAKEFILE_LIST))
