# Needs Go, git and a POSIX shell. Other tools are built from tools/ into bin/tools.
# CONTRIBUTING.md explains when to use each target.

# The clone's path may contain spaces and quotes, at which make and the shell would split it. So
# targets have relative paths, and a recipe that needs an absolute one writes "$$CLONE/...".
export CLONE := $(CURDIR)

GO      ?= go
MODULES := $(GO) run ./modules
PACKAGE := github.com/forkbikash/keyval/apps/keyval

.DEFAULT_GOAL := build
.PHONY: help build cross cross-check package package-check cluster clean test test-long test-all slowest race certify soak corruption simulate operator controls history-model scorecard scorecard-transports etcd-suites etcd-diff etcd-checker etcd-conversion etcd-move etcd-runaway etcd-archive fuzz bench-commit bench-steady bench-log-stores bench-backup bench-peers bench-etcd bench-failover bench-kubernetes bench-kubernetes-nodes bench-pods bench-degraded bench-flood bench-millions bench-compare plots pictures lint lint-go lint-proto lint-js lint-shell fmt generate reference tidy tidy-check standalone install-check promises vulncheck release FORCE

help: ## print this help
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "%-14s %s\n", $$1, $$2 }' Makefile

# The program.

VERSION ?= $(patsubst apps/keyval/%,%,$(shell git describe --tags --always --dirty --match 'apps/keyval/v*'))
LINK     = $(GO) build -trimpath -buildvcs=false -ldflags '-s -w -X $(PACKAGE)/app.version=$(VERSION)'

build: ## build bin/keyval like a release: with its version, and without cgo
	CGO_ENABLED=0 $(LINK) -o bin/ $(PACKAGE)

PLATFORMS := linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64 windows/arm64

cross: $(PLATFORMS:%=dist/%) ## build dist/OS/ARCH/keyval for every platform, without cgo

cross-check: ## type-check the program for every platform, which is much quicker than cross
	cd tools && GOWORK=off $(MODULES) typecheck apps/keyval $(PLATFORMS)

# Before dist/%, because make 3.81 takes the first rule that matches.
dist/etcd/%: FORCE
	cd tools/etcdctl && GOWORK=off CGO_ENABLED=0 GOOS=$(*D) GOARCH=$(*F) $(GO) build -trimpath -buildvcs=false -ldflags '-s -w' \
		-o "$$CLONE/$@/" tool

dist/%: FORCE
	CGO_ENABLED=0 GOOS=$(*D) GOARCH=$(*F) $(LINK) -o $@/ $(PACKAGE)

SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct)

# Empty skips the image in etcd's shape, whose etcdctl and etcdutl take minutes to build.
ETCD_IMAGE := 1
ETCD_DIST   = $(if $(ETCD_IMAGE),$(addprefix dist/etcd/,$(filter linux/%,$(PLATFORMS))))

# The same commit gives the same bytes, wherever and whenever it is packaged.
package: build cross $(ETCD_DIST) ## build archives, .deb, .rpm, images and module lists in dist/packages: PLATFORMS=linux/amd64 ETCD_IMAGE=
	cd tools/package && GOWORK=off $(GO) run . -version '$(VERSION)' -time '$(SOURCE_DATE_EPOCH)' \
		-keyval bin/keyval $(if $(ETCD_IMAGE),-etcd-image) $(PLATFORMS)

.PHONY: tools-debian
tools-debian:
	sh scripts/debianroot.sh

OLD_PACKAGES  = bin/releases/$(RELEASED)-packages
SYSTEMD_TESTS = $(GO) test -tags long -vet=off -count=1 -timeout 30m ./robustness/walkthrough -packages "$$CLONE/dist/packages"

.PHONY: test-packages old-packages systemd-check publish
test-packages: tools-debian tools-deploy
	$(MAKE) package PLATFORMS=linux/amd64 ETCD_IMAGE=

package-check: test-packages tools-helm ## test the packages under systemd, the images, the Compose file and publishing: needs root and mmdebstrap
	cd tools/package && VERSION='$(VERSION)' SOURCE_DATE_EPOCH='$(SOURCE_DATE_EPOCH)' GOWORK=off $(GO) test -vet=off -count=1 -v .
	$(SYSTEMD_TESTS) -run '^Test(Package|Production|Compose)$$'
	bin/tools/deploy/bin/actionlint

old-packages:
	@[ -d '$(OLD_PACKAGES)' ] || { source=$$(mktemp -d) && trap 'rm -rf "$$source"' EXIT && \
		git archive $(RELEASED) | tar -xC "$$source" && \
		make -C "$$source" package PLATFORMS=linux/amd64 ETCD_IMAGE= VERSION=$(RELEASED) SOURCE_DATE_EPOCH=$$(git log -1 --format=%ct $(RELEASED)) && \
		mkdir -p bin/releases && mv "$$source/dist/packages" '$(OLD_PACKAGES)'; }

systemd-check: test-packages old-packages ## run all tests under systemd, with the runbooks and an upgrade from the last release: TESTFLAGS='-run Recovery'
	$(SYSTEMD_TESTS) -old-packages "$$CLONE/$(OLD_PACKAGES)" -run '^Test(Package|PackageUpgrade|Compose|Operations|Recovery)$$' $(TESTFLAGS)

publish: ## build and publish a release's packages, images and chart: VERSION=v0.2.0 REGISTRY=registry.example/team
	@[ -n '$(REGISTRY)' ] && echo '$(VERSION)' | grep -v dirty | grep -qxE 'v[0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z.]+)?' || \
		{ echo 'usage: make publish VERSION=v0.2.0 REGISTRY=registry.example/team' >&2; exit 2; }
	$(MAKE) package
	$(MAKE) chart IMAGE='$(REGISTRY)/keyval'
	sh scripts/publish.sh '$(VERSION)' '$(REGISTRY)' dist/packages

.PHONY: chart kubernetes-check
chart: ## add the Helm chart to dist/packages, after make package: IMAGE=registry.example/keyval
	cd tools/package && GOWORK=off $(GO) run . -version '$(VERSION)' -time '$(SOURCE_DATE_EPOCH)' -chart '$(or $(IMAGE),keyval)'

kubernetes-check: build tools-kubernetes tools-helm ## run the chart and the manifests under Kubernetes' controllers: needs root, ip and age
	cd robustness/external/deploy && KEYVAL_TEST_BINARY="$$CLONE/bin/keyval" \
		$(GO) test -tags long -vet=off -count=1 -timeout 1h -parallel 3 -v -run '^Test(Chart|Controllers)' . -controllers $(TESTFLAGS)

DIR       ?= data
LOG_STORE ?=
KEYVAL     = bin/keyval
# Not ?=, because some shells export HOST as the machine's name.
HOST       = localhost

cluster: build ## run three local nodes until Ctrl-C: DIR=data LOG_STORE=wal HOST=localhost
	@HOST='$(HOST)' sh scripts/cluster.sh '$(KEYVAL)' '$(DIR)' $(LOG_STORE:%=-log-store=%)

clean: ## delete all build output, including the tools
	rm -rf bin dist

# Modules with their own workspace: those written as third parties would write them, and those
# with dependencies that only a comparison needs.
# These run without the race detector, which would spend minutes on third-party engines and
# simulated power cuts. Our own log store code is tested in the directories below storage, which
# run with it.
STORES   := storage sqlitestore apps/keyval-sqlite apps/keyval/offline logstore/logstoretest
# These packages run without it too. Their tests drive other processes or compute on one goroutine,
# and take seven times as long with it. Those of core/fsm that use goroutines run with it as well.
SEQUENTIAL := apps/keyval apps/keyval/demo/scenes apps/keyval/interchange apps/keyval/walkthrough robustness/walkthrough core/fsm robustness/sim storage/internal/boltfile
CONCURRENT := TestReadersDuringWrites|TestListingsWhileKeysAreDeleted
RACELESS := deploy/kubernetes robustness/external/checker robustness/external/clients robustness/external/kubernetes robustness/external/pages robustness/external/stores
# The tests of these packages start first, so that none is left running alone at the end.
SLOWEST := robustness/program apps/keyval/etcdapi core/httpapi core/node apps/keyval/clientcmd robustness/walkthrough \
	robustness/operator robustness/etcd/conversion storage core/fsm robustness/sim robustness/process apps/keyval/offline \
	logstore/logstoretest transport/tcp transport/grpctransport sqlitestore

# Tests.

# The race detector needs cgo and a C compiler. CI always enables it.
RACE      ?= $(filter true,$(CI))
TESTFLAGS ?=

# Some tests run the built program, whose source the test cache does not track, so results are
# never cached. Tests in files with the build constraint long run only in test-long.
TESTS = GO='$(GO)' GOTESTSUM='bin/tools/test/gotestsum' RACE='$(RACE)' RACELESS='$(RACELESS)' STORES='$(STORES)' APART='$(APART)' \
	SEQUENTIAL='$(SEQUENTIAL)' CONCURRENT='$(CONCURRENT)' SLOWEST='$(SLOWEST)' \
	sh scripts/test.sh

test: tools-test ## run the quick tests of all modules: PKG=./core/node RACE=1 TESTFLAGS='-run NAME'
	@$(TESTS) quick '$(PKG)' $(TESTFLAGS)

test-long: tools-test tools-etcd tools-etcdctl build ## run only the tests that make test leaves out
	@KEYVAL_TEST_ETCD="$${KEYVAL_TEST_ETCD:-$$CLONE/bin/tools/etcd/server}" KEYVAL_TEST_ETCD_TOOLS="$$CLONE/bin/tools/etcdctl" \
		BINARY="$$CLONE/bin/keyval" $(TESTS) long '$(PKG)' $(TESTFLAGS)

test-all: ## run all tests, including those that need root, Chromium, FUSE and other programs
	@$(MAKE) -k test test-long

LEVEL ?= quick

slowest: tools-test ## list the slowest tests of the last make test, or of make test-long with LEVEL=long
	@bin/tools/test/gotestsum tool slowest --jsonfile bin/test-$(LEVEL).json --num 40

race: ## run the quick tests with the race detector
	@$(MAKE) test RACE=1

CUTS    ?= 1000
# A file to which certify, corruption and etcd-checker append their totals. Corruption resumes from
# there; certify tries different cases on each run.
FIGURES ?=
WITH_FIGURES = KEYVAL_FIGURES=$(if $(FIGURES),"$(if $(filter /%,$(firstword $(FIGURES))),,$$CLONE/)$(FIGURES)")

# Cuts the power at CUTS points for every durable log store, with and without the guard, and
# flips as many bits under the guarded ones. Needs Linux with FUSE. Then the tests that normally
# use one log store run with each of them.
certify: ## test the log stores under power cuts and corruption, and run all tests with each: CUTS=1000
	@$(GO) test -tags long -count=1 -v -run '^TestTornWrite$$' ./logstore/logstoretest/internal/crashfs | grep -q '^--- PASS' || \
		{ echo 'NOT CHECKED: the simulated disk does not work here; it needs Linux, /dev/fuse, and root or fusermount' >&2; exit 1; }
	cd storage && $(WITH_FIGURES) KEYVAL_CRASH_CUTS=$(CUTS) $(GO) test -tags long -count=1 -timeout 2h -v -run '^TestCrash' .
	cd storage && KEYVAL_TEST_MATRIX=full $(GO) test -tags long -count=1 -timeout 1h -run '^TestRules' .
	cd sqlitestore && $(WITH_FIGURES) KEYVAL_CRASH_CUTS=$(CUTS) $(GO) test -tags long -count=1 -timeout 1h -v -run '^TestCrash' .
	cd apps/keyval-sqlite && $(WITH_FIGURES) KEYVAL_CRASH_CUTS=$(CUTS) KEYVAL_TEST_MATRIX=full $(GO) test -tags long -count=1 -timeout 1h -v .
	cd robustness && KEYVAL_TEST_MATRIX=full $(GO) test -tags long -count=1 -timeout 1h ./program

HOURS      ?= 1
REPORT     ?= soak
SOAK_FLAGS ?=

soak: ## run clusters under faults, and write a report: HOURS=1 REPORT=soak SOAK_FLAGS='-at-once 2'
	$(GO) run ./robustness/cmd/soak -hours $(HOURS) -report $(REPORT) $(SOAK_FLAGS)

CASES ?= 5000

corruption: ## damage a node's files, and write the table in docs/reliability.md: CASES=5000 or all
	$(WITH_FIGURES) KEYVAL_CORRUPTION_CASES=$(CASES) $(GO) test -count=1 -timeout 12h -v ./robustness/corruption

# Takes up to half an hour on two processors.
scorecard: ## check the log stores against every rule, and write docs/bench/log-stores.md
	cd robustness/external/stores && $(GO) run . -speed 0 -dir "$$CLONE/bin/scorecard/stores"
	cd robustness/external/stores/page && $(GO) run . "$$CLONE/bin/scorecard/stores"

# Takes minutes, because some transports hang, but uses little CPU.
scorecard-transports: ## check transports against every rule, and write docs/bench/transports.md
	$(GO) run ./robustness/cmd/transports -dir bin/scorecard/transports -docs docs/bench/transports.md

SEED ?= 1

# Runs without the race detector, which takes ten times as long and is covered by the tests. A
# failed run prints the directory that holds its artifacts.
simulate: HOURS = 10
simulate: ## run clusters under faults in virtual time: HOURS=10 SEED=1 RESULTS=file
	@sh scripts/simulate.sh '$(GO)' $(HOURS) $(SEED) $(RESULTS)

TIMES ?= 3
ONLY  ?=

# Each round runs every procedure TIMES times. HOURS=0 runs one round.
operator: ## run an operator's procedures and mistakes on real clusters: HOURS=1 SEED=1 TIMES=3 ONLY=restore
	cd robustness/operator && $(GO) test -tags long -count=1 -timeout 0 -v -run '^TestOperator$$' . \
		-seed $(SEED) -hours $(HOURS) -times $(TIMES) -only '$(ONLY)'

controls: version-controls ## break each rule in turn, and check that the simulation, the history's model or the operator test detects it
	cd robustness && $(GO) test -tags keyval_unsafe,keyval_invariants -count=1 -timeout 30m -v -run '^TestBrokenRule$$' ./sim
	cd core && $(GO) test -tags keyval_unsafe,keyval_invariants -count=1 -v -run '^TestModelDetectsBrokenRule$$' ./fsm
	cd robustness && $(GO) test -tags keyval_unsafe,long -count=1 -timeout 30m -v -run '^TestOperatorDetectsBrokenRule$$' ./operator

.PHONY: version-controls
version-controls: ## move each check of the format version in turn, and check that a test detects it
	cd robustness && $(GO) test -tags keyval_unsafe -count=1 -timeout 30m -v ./internal/versionchecks

QUOTA_MIB ?= 1024
VALUE_BYTES ?= 1000

memory-rules: ## check the manual's rules for memory on a full cluster, on Linux: QUOTA_MIB=1024 VALUE_BYTES=1000
	cd robustness/program && $(GO) test -tags long -count=1 -timeout 0 -v -run '^TestMemoryRules$$' . \
		-memory.quota $(QUOTA_MIB) -memory.value $(VALUE_BYTES)

history-model: STEPS = 1000000
history-model: ## check the history against a model: STEPS=1000000 SEED=1
	cd core && $(GO) test -count=1 -timeout 0 -v -run '^TestPastAgainstModel$$' ./fsm -past.steps $(STEPS) -past.seed $(SEED)

# The last line says how many third-party tests passed. The README there lists the failures and
# their reasons.
etcd-suites: build tools-etcd tools-etcdctl tools-kubernetes ## compare keyval with etcd through etcdctl, and run the test suites of etcd and Kubernetes
	@failed=; for module in clients kubernetes; do \
		(cd robustness/external/$$module && KEYVAL_TEST_BINARY="$$CLONE/bin/keyval" KEYVAL_TEST_ETCD="$$CLONE/bin/tools/etcd/server" \
			KEYVAL_TEST_ETCD_TOOLS="$$CLONE/bin/tools/etcdctl" KEYVAL_TEST_MATRIX=full $(GO) test -tags long -count=1 -timeout 1h .) || failed=1; done; \
		robustness/etcd/suites/run.sh bin/keyval && [ -z "$$failed" ]

etcd-diff: build tools-etcd ## send the same random requests to etcd and keyval, and compare: HOURS=1 SEED=1
	cd robustness/external/clients && KEYVAL_TEST_BINARY="$$CLONE/bin/keyval" KEYVAL_TEST_ETCD="$$CLONE/bin/tools/etcd/server" \
		$(GO) test -tags long -count=1 -timeout 0 -v -run '^TestLikeEtcd$$' ./differential -requests 5000 -seed $(SEED) -hours $(HOURS)

etcd-checker: ROUNDS = 200
etcd-checker: build ## judge keyval under faults with etcd's own robustness checker: ROUNDS=200 SEED=1
	cd robustness/external/checker && $(WITH_FIGURES) KEYVAL_TEST_BINARY="$$CLONE/bin/keyval" \
		$(GO) test -tags long -count=1 -timeout 0 -v . -seed $(SEED) -rounds $(ROUNDS)

etcd-conversion: SEEDS = 15
etcd-conversion: build tools-etcd34 tools-etcd35 tools-etcd36 tools-etcd tools-etcdctl ## convert clusters of etcd 3.4 to 3.7 with a random past, on Debian 12: SEEDS=15 SEED=1
	cd robustness && KEYVAL_TEST_BINARY="$$CLONE/bin/keyval" KEYVAL_TEST_ETCD="$$CLONE/bin/tools/etcd/server" KEYVAL_TEST_ETCD_TOOLS="$$CLONE/bin/tools/etcdctl" \
		$(GO) test -tags long -count=1 -timeout 0 -v ./etcd/conversion -seed $(SEED) -seeds $(SEEDS) \
		-etcd ../../../bin/tools/etcd34,../../../bin/tools/etcd35,../../../bin/tools/etcd36 $(TESTFLAGS)

MEGABYTES ?= 1000

etcd-move: build tools-etcd tools-etcdctl tools-kubernetes ## move a control plane from etcd to keyval and back, and print the times: MEGABYTES=1000
	cd robustness/external/kubernetes && KEYVAL_TEST_BINARY="$$CLONE/bin/keyval" KEYVAL_TEST_ETCD="$$CLONE/bin/tools/etcd/server" KEYVAL_TEST_ETCD_TOOLS="$$CLONE/bin/tools/etcdctl" \
		$(GO) test -tags long -count=1 -timeout 2h -v -run '^TestMove$$' . -megabytes $(MEGABYTES)

etcd-runaway: build tools-etcd tools-kubernetes ## fill the quota with one resource of a control plane, on keyval and on etcd, and print what still works
	cd robustness/external/kubernetes && KEYVAL_TEST_BINARY="$$CLONE/bin/keyval" KEYVAL_TEST_ETCD="$$CLONE/bin/tools/etcd/server" \
		$(GO) test -tags long -count=1 -v -run '^TestRunaway' . -runaway-on-etcd

etcd-archive: build tools-kubernetes tools-seaweedfs ## rebuild a lost control plane from a bucket, and undo the deletion of a namespace: needs age and curl
	cd robustness/external/kubernetes && KEYVAL_TEST_BINARY="$$CLONE/bin/keyval" $(GO) test -tags long -count=1 -timeout 30m -v -run '^TestArchive' . -archive

FUZZTIME ?= 10s

fuzz: ## run each fuzz target: FUZZTIME=10s
	@GO='$(GO)' sh scripts/fuzz.sh $(FUZZTIME)

# Benchmarks, which need an idle machine. Each runs three alternating rounds. The results are in
# docs/bench, and make plots copies them into the documentation.

# $(call go-bench,DIRECTORY,FLAGS) runs Go benchmarks, and names the result after the target. With
# -count, the rounds would not alternate.
go-bench = sh scripts/measured.sh docs/bench/$(@:bench-%=%).txt 'make $@' \
	sh -ec 'for round in 1 2 3; do $(GO) test -C $(1) -tags long -run "^$$" $(2); done'

bench-commit: ## compare log stores, cluster sizes and networks, in nine minutes
	@$(call go-bench,bench,-bench Commit)

STEADY_FLAGS ?=

# This benchmark has its own rounds.
bench-steady: ## measure the log stores' tail latency across truncations, in ten minutes: STEADY_FLAGS=-steady.duration=1m
	@sh scripts/measured.sh docs/bench/steady.txt 'make $@$(if $(STEADY_FLAGS), STEADY_FLAGS="$(STEADY_FLAGS)")' \
		$(GO) test -C bench -run '^$$' -bench Steady -timeout 0 -steady.value=128,16KiB,512KiB -steady.duration=10s -steady.series $(STEADY_FLAGS)

STORE_OPERATIONS := Stores/append/=(1|64)$$/=1024|Stores/read/any|Stores/(cut-half|reopen)

bench-log-stores: ## compare single operations of the log stores, in a minute
	@$(call go-bench,robustness/external/stores,-benchtime 2s -bench "$(STORE_OPERATIONS)")

bench-backup: ## measure writes during backups of a million keys, in six minutes
	@$(call go-bench,bench,-bench Backup -benchtime 1x)

PEERS_FLAGS ?=

# $(call peers-bench,FLAGS) runs bench/peers, and names the result after the target.
peers-bench = sh scripts/measured.sh docs/bench/$(@:bench-%=%).txt 'make $@$(if $(PEERS_FLAGS), PEERS_FLAGS="$(PEERS_FLAGS)")' \
	sh -c 'cd bench/peers && exec $(GO) run . -keyval "$$CLONE/bin/keyval" -etcd "$$CLONE/bin/tools/etcd/server" $(1) $(PEERS_FLAGS)'

bench-peers: build tools-etcd ## measure keyval and etcd, in four minutes: PEERS_FLAGS='-rounds 1'
	@$(call peers-bench,-run "op=(write|read|leader)")

bench-etcd: build tools-etcd ## run etcd's benchmark against keyval and etcd, in two minutes
	@$(call peers-bench,-run op=benchmark -etcd-benchmark "$$CLONE/bin/tools/etcd/benchmark")

bench-millions: build ## measure the memory, disk and restart of two million keys, in twenty minutes and 8 GB: PEERS_FLAGS='-millions 1000000'
	@$(call peers-bench,-millions 2000000)

FAILOVER_FLAGS ?=

bench-failover: build tools-etcd ## crash, freeze and restart the leaders of keyval and etcd, in ten minutes (needs strace): FAILOVER_FLAGS='-gb 2 -run crash/nodes=3'
	@sh scripts/measured.sh docs/bench/failover.txt 'make $@$(if $(FAILOVER_FLAGS), FAILOVER_FLAGS="$(FAILOVER_FLAGS)")' \
		sh -c 'cd bench/peers && exec $(GO) run ./failover -keyval "$$CLONE/bin/keyval" -etcd "$$CLONE/bin/tools/etcd/server" $(FAILOVER_FLAGS)'

KUBERNETES_FLAGS ?=

# $(call kubernetes-bench,NAME,FLAGS) runs a benchmark of bench/peers/kubernetes, and names the result after the target.
kubernetes-bench = sh scripts/measured.sh docs/bench/$(@:bench-%=%).txt 'make $@$(if $(KUBERNETES_FLAGS), KUBERNETES_FLAGS="$(KUBERNETES_FLAGS)")' \
	sh -c 'cd bench/peers && exec $(GO) run ./kubernetes $(1) -keyval "$$CLONE/bin/keyval" -etcd "$$CLONE/bin/tools/etcd/server" $(2) $(KUBERNETES_FLAGS)'

bench-kubernetes: build tools-etcd tools-kubernetes tools-kwok ## measure keyval and etcd under a real control plane, in seven minutes: KUBERNETES_FLAGS='-tls off,on'
	@$(call kubernetes-bench,control-plane,-kubernetes "$$CLONE/bin/tools/kubernetes/bin" -kwok "$$CLONE/bin/tools/kwok/kwok" \
		-kwok-module "$$(GOWORK=off $(GO) list -C ../../tools/kwok -m -f {{.Dir}} sigs.k8s.io/kwok)")

bench-kubernetes-nodes: build tools-etcd ## find how many Kubernetes nodes keyval and etcd carry with a p99 below 50 ms, in ten minutes
	@$(call kubernetes-bench,nodes)

bench-pods: build tools-etcd tools-kubernetes ## measure the CPU, memory and restart of keyval and etcd with large pods, in eight minutes and 4 GB
	@$(call kubernetes-bench,pods,-kubernetes "$$CLONE/bin/tools/kubernetes/bin")

bench-degraded: build tools-etcd ## measure keyval and etcd with slow disks and links, in half an hour: needs strace
	@$(call kubernetes-bench,degraded)

bench-flood: build tools-etcd ## measure other writes while one prefix sends five times the capacity, beside etcd, in six minutes
	@$(call kubernetes-bench,flood)

pictures: build ## retake the screenshots in docs/learn and docs/web, in seven minutes: needs Chromium
	cd robustness/external/pages && CI=true KEYVAL_DOCS="$$CLONE/docs" KEYVAL_TEST_BINARY="$$CLONE/bin/keyval" \
		$(GO) test -tags long -count=1 -timeout 30m -v -run '^TestPictures' .

plots: ## plot the results, and write their tables into the documentation
	cd tools && GOWORK=off $(GO) run ./plots

BASE  ?= HEAD
BENCH ?= .
COUNT ?= 6

bench-compare: tools-generate ## compare speed with another revision: BASE=main PKG=./bench BENCH=Commit COUNT=6
	@GO='$(GO)' sh scripts/benchcompare.sh "$$CLONE/bin/tools/generate/benchstat" '$(BASE)' '$(or $(PKG),./bench)' '$(BENCH)' '$(COUNT)'

# The source.

lint: lint-go lint-proto lint-js lint-shell ## run the linters, go vet, and check that generated code is current

# The linters include go vet. With -trimpath, cached cgo output may name the files of another clone.
lint-go: GOLANGCI = "$$CLONE/bin/tools/lint/golangci-lint"
lint-go: tools-lint
	$(GOLANGCI) run $$(sed -n 's|^[[:space:]]*\(\./[^ ]*\).*|\1/...|p' go.work)
	CGO_ENABLED=1 GOFLAGS="$$GOFLAGS -trimpath=false" $(GOLANGCI) run ./apps/keyval/timerslack
	for module in tools tools/package; do \
		(cd "$$module" && GOWORK=off $(GOLANGCI) run ./...) || exit; \
	done

lint-proto: tools-buf tools-generate
	bin/tools/buf/buf lint
	PATH="$$CLONE/bin/tools/generate:$$PATH" sh scripts/generated.sh bin/tools/buf/buf

lint-shell:
	git ls-files -z '*.sh' .ci/run | xargs -0 shellcheck

# Node.js and npm are needed only for this and for the tests of the pages.
JS_TOOLS = tools/js/node_modules

.PHONY: tools-js
tools-js: $(JS_TOOLS)/.package-lock.json

lint-js: tools-js ## check the types of the pages' JavaScript, and lint it
	$(JS_TOOLS)/.bin/tsc -p tools/js
	$(JS_TOOLS)/.bin/eslint -c tools/js/eslint.config.js apps/keyval/ui/assets apps/keyval/demo/page

$(JS_TOOLS)/.package-lock.json: tools/js/package-lock.json
	cd tools/js && npm ci --ignore-scripts --prefer-offline --no-audit --no-fund
	@touch $@

fmt: tools-lint ## format the Go source
	"$$CLONE/bin/tools/lint/golangci-lint" fmt

generate: tools-buf tools-generate ## generate Go from the .proto files
	PATH="$$CLONE/bin/tools/generate:$$PATH" bin/tools/buf/buf generate

reference: ## generate docs/reference from the program and openapi.json
	$(GO) test ./apps/keyval/walkthrough -count=1 -run TestReference -update

# The modules, as seen without go.work.

tidy: ## complete each go.mod and go.sum (plain go mod tidy cannot)
	cd tools && GOWORK=off $(MODULES) tidy

tidy-check: ## check that each go.mod and go.sum is complete
	cd tools && GOWORK=off $(MODULES) tidy-check
	cd tools && GOWORK=off $(GO) mod tidy -diff
	cd tools/lint && GOWORK=off $(GO) mod tidy -diff
	cd tools/buf && GOWORK=off $(GO) mod tidy -diff
	cd tools/test && GOWORK=off $(GO) mod tidy -diff
	cd tools/etcd && GOWORK=off $(GO) mod tidy -diff
	cd tools/etcd35 && GOWORK=off $(GO) mod tidy -diff
	cd tools/etcd36 && GOWORK=off $(GO) mod tidy -diff
	cd tools/etcdctl && GOWORK=off $(GO) mod tidy -diff
	cd tools/kwok && GOWORK=off $(GO) mod tidy -diff
	cd tools/promises && GOWORK=off $(GO) mod tidy -diff
	cd tools/vuln && GOWORK=off $(GO) mod tidy -diff
	cd tools/package && GOWORK=off $(GO) mod tidy -diff

standalone: ## build each module outside the workspace, and type-check its tests
	cd tools && GOWORK=off $(MODULES) standalone

.PHONY: test-tools
test-tools: ## test the program that maintains the modules
	cd tools && GOWORK=off $(GO) test -vet=off ./modules

install-check: test-tools ## pin the working tree in a temporary clone, and go install and go get from its git URL
	cd tools && GOWORK=off $(MODULES) install-check

.PHONY: pin pin-check
pin: ## make the modules require each other's current code, and commit: the last step before publishing main
	cd tools && GOWORK=off $(MODULES) pin

pin-check: ## check that the pins of HEAD are current, and go install and go get from it
	cd tools && GOWORK=off $(MODULES) pin-check

# Commits that keyval must stay compatible with: the first release, and later commits whose
# exported names, routes and flags came into use.
RELEASES := d1b1f53 aba24ca 7df5069 ec7a4f1 b50ed3e 4f40cf6 f923032 942d331 8ae748f c2bfe0a3 4ff60f14 b694278f 31fbb36b
# Each was checked against its predecessors, so checking the newest covers all.
RELEASED ?= $(lastword $(RELEASES))

promises: tools-promises ## check compatibility with earlier releases
	@sh scripts/promises.sh '$(GO)' "$$CLONE/bin/tools/promises" $(RELEASED)

VULNDB ?= https://vuln.go.dev

# The modules that users run or import. The rest of the workspace tests and measures them.
vulncheck: tools-vuln ## look for known vulnerabilities in code that keyval calls: VULNDB=file:///a/copy
	@sh scripts/vulncheck.sh 'bin/tools/vuln/govulncheck' '$(VULNDB)' \
		-C apps/keyval $(foreach module,apps/keyval apps/keyval-sqlite client core logstore rafttransport sqlitestore storage transport,github.com/forkbikash/keyval/$(module)/...)

.PHONY: require
require: # make the modules require each other at VERSION
	cd tools && GOWORK=off $(MODULES) require $(VERSION)

release: ## print the release commands, or run them: VERSION=v0.2.0 DRY_RUN=0
	@GO='$(GO)' VERSION='$(if $(filter command line environment,$(origin VERSION)),$(VERSION))' DRY_RUN=$(or $(DRY_RUN),1) sh scripts/release.sh

# The tools. Each group is a separate module, so that their dependencies do not conflict. The go
# command rebuilds a tool only when its inputs have changed.

tools-generate: FORCE
	GOWORK=off $(GO) build -C tools -o ../bin/tools/generate/ tool

tools-%: FORCE
	GOWORK=off $(GO) build -C tools/$* -o ../../bin/tools/$*/ tool

# $(call conda,NAME,PACKAGES) installs packages from conda-forge in bin/tools/NAME, unless they are there.
conda = [ "$$(cat bin/tools/$(1)/packages 2>/dev/null)" = '$(2)' ] || { \
	micromamba create -q -y -p "$$CLONE/bin/tools/$(1)" --override-channels -c conda-forge $(2) && \
	echo '$(2)' >bin/tools/$(1)/packages; }

.PHONY: tools-deploy
tools-deploy: ## install actionlint and docker-compose from conda-forge: needs micromamba
	@$(call conda,deploy,actionlint==1.7.12 docker-compose==5.5.1)

.PHONY: tools-prometheus
tools-prometheus: ## unpack Debian's prometheus and promtool, for the alert tests
	@sh scripts/unpack.sh prometheus prometheus

.PHONY: tools-etcd34
tools-etcd34: ## unpack Debian 12's etcd 3.4, for the tests of the conversion
	@sh scripts/unpack.sh etcd-server etcd34/server-package
	@sh scripts/unpack.sh etcd-client etcd34/client-package

KUBERNETES := 1.34.3

.PHONY: tools-kubernetes
tools-kubernetes: ## install the Kubernetes control plane from conda-forge, for a test: needs micromamba
	@$(call conda,kubernetes,kubernetes-server==$(KUBERNETES) kubernetes-client==$(KUBERNETES))

HELM_VERSION := 4.2.0

.PHONY: tools-helm
tools-helm: ## install Helm from conda-forge, for the chart's tests: needs micromamba
	@$(call conda,helm,kubernetes-helm==$(HELM_VERSION))

SEAWEEDFS := 4.18

.PHONY: tools-seaweedfs
tools-seaweedfs: ## install an S3 server from conda-forge, for the archive's tests: needs micromamba
	@$(call conda,seaweedfs,seaweedfs==$(SEAWEEDFS))
