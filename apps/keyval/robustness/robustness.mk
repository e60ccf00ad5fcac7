# The proofs that take too long for CI.
# The Makefile includes this file, so paths are relative to the repository.

CUTS    ?= 1000
# A file to which certify, corruption and etcd-checker append their totals. Corruption resumes from
# there; certify tries different cases on each run.
FIGURES ?=
WITH_FIGURES = KEYVAL_FIGURES=$(if $(FIGURES),"$(if $(filter /%,$(firstword $(FIGURES))),,$$CLONE/)$(FIGURES)")

# The published totals name the commits that they tested.
certify corruption etcd-checker: note-commit
note-commit:
	@[ -z '$(FIGURES)' ] || git describe --always --dirty --exclude '*' >>'$(FIGURES).commits'

# Cuts the power at CUTS points for every durable log store, with and without the guard, and
# flips as many bits under the guarded ones. Needs Linux with FUSE. Then the tests that normally
# use one log store run with each of them. TestCrashInConversion rewrites the log after every
# append, so it keeps its own, lower number of cuts.
certify: ## test the log stores under power cuts and corruption, and run all tests with each: CUTS=1000
	@$(GO) test -tags long -count=1 -v -run '^TestTornWrite$$' ./logstore/logstoretest/internal/crashfs | grep -q '^--- PASS' || \
		{ echo 'NOT CHECKED: the simulated disk does not work here; it needs Linux, /dev/fuse, and root or fusermount' >&2; exit 1; }
	cd storage && $(WITH_FIGURES) KEYVAL_CRASH_CUTS=$(CUTS) $(GO) test -tags long -count=1 -timeout 2h -v -run '^TestCrash' \
		-skip '^TestCrashInConversion$$' .
	cd storage && $(WITH_FIGURES) KEYVAL_TEST_MATRIX=full $(GO) test -tags long -count=1 -timeout 1h -v -run '^TestCrashInConversion$$' .
	cd storage && KEYVAL_TEST_MATRIX=full $(GO) test -tags long -count=1 -timeout 1h -run '^TestRules' .
	cd storage/sqlitestore && $(WITH_FIGURES) KEYVAL_CRASH_CUTS=$(CUTS) $(GO) test -tags long -count=1 -timeout 1h -v -run '^TestCrash' .
	cd apps/keyval-sqlite && $(WITH_FIGURES) KEYVAL_CRASH_CUTS=$(CUTS) KEYVAL_TEST_MATRIX=full $(GO) test -tags long -count=1 -timeout 1h -v .
	cd apps/keyval/robustness && KEYVAL_TEST_MATRIX=full $(GO) test -tags long -count=1 -timeout 1h ./program

HOURS      ?= 1
REPORT     ?= soak
SOAK_FLAGS ?=

soak: ## run clusters under faults, and write a report: HOURS=1 REPORT=soak SOAK_FLAGS='-at-once 2'
	$(GO) run ./apps/keyval/robustness/cmd/soak -hours $(HOURS) -report $(REPORT) $(SOAK_FLAGS)

CASES ?= 5000

corruption: ## damage a node's files, and check that it detects the damage: CASES=5000 or all
	$(WITH_FIGURES) KEYVAL_CORRUPTION_CASES=$(CASES) $(GO) test -count=1 -timeout 12h -v ./apps/keyval/robustness/corruption

STORES ?=

check-stores = cd apps/keyval/robustness/external/stores && $(GO) run . -stores '$(STORES)' -dir "$$CLONE/bin/scorecard/stores"

# Takes 40 minutes of processor time for all stores.
scorecard: ## check the log stores against every rule, and write docs/bench/log-stores.md: STORES=wal,bolt
	$(check-stores)
	cd apps/keyval/robustness/external/stores/page && $(GO) run . $(if $(STORES),-add,-replace) "$$CLONE/bin/scorecard/stores"

TABLE_FLAGS ?=

log-store-table: ## measure all log stores, and write the table of docs/log-stores.md, in six minutes: STORES=mine also checks that store
	$(if $(STORES),$(check-stores))
	@sh tools/scripts/measured.sh docs/bench/log-stores.txt 'make $@$(if $(TABLE_FLAGS), TABLE_FLAGS="$(TABLE_FLAGS)")' \
		$(GO) test -C apps/keyval/robustness/external/stores -tags long -run '^$$' -bench Steady -timeout 0 -steady.value=128 -steady.duration=5s $(TABLE_FLAGS)
	cd apps/keyval/robustness/external/stores/page && $(GO) run . $(if $(STORES),-add "$$CLONE/bin/scorecard/stores")

# Takes minutes, because some transports hang, but uses little CPU.
scorecard-transports: ## check transports against every rule, and write docs/bench/transports.md
	$(GO) run ./apps/keyval/robustness/cmd/transports -dir bin/scorecard/transports -docs docs/bench/transports.md

SEED ?= 1

# Runs without the race detector, which takes ten times as long and is covered by the tests. A
# failed run prints the directory that holds its artifacts.
simulate: HOURS = 10
simulate: ## run clusters under faults in virtual time: HOURS=10 SEED=1 RESULTS=file
	@sh tools/scripts/simulate.sh '$(GO)' $(HOURS) $(SEED) $(RESULTS)

TIMES ?= 3
ONLY  ?=

# Each round runs every procedure TIMES times. HOURS=0 runs one round.
operator: ## run an operator's procedures and mistakes on real clusters: HOURS=1 SEED=1 TIMES=3 ONLY=restore
	cd apps/keyval/robustness/operator && $(GO) test -tags long -count=1 -timeout 0 -v -run '^TestOperator$$' . \
		-seed $(SEED) -hours $(HOURS) -times $(TIMES) -only '$(ONLY)'

controls: version-controls ## break each rule in turn, and check that the simulation, the history's model or the operator test detects it
	cd apps/keyval/robustness && $(GO) test -tags keyval_unsafe,keyval_invariants -count=1 -timeout 30m -v -run '^TestBrokenRule$$' ./sim
	cd core && $(GO) test -tags keyval_unsafe,keyval_invariants -count=1 -v -run '^TestModelDetectsBrokenRule$$' ./fsm
	cd apps/keyval/robustness && $(GO) test -tags keyval_unsafe,long -count=1 -timeout 30m -v -run '^TestOperatorDetectsBrokenRule$$' ./operator

version-controls: ## move each check of the format version in turn, and check that a test detects it
	cd apps/keyval/robustness && $(GO) test -tags keyval_unsafe -count=1 -timeout 30m -v ./internal/versionchecks

QUOTA_MIB ?= 1024
VALUE_BYTES ?= 1000

memory-rules: ## check the manual's rules for memory on a full cluster, on Linux: QUOTA_MIB=1024 VALUE_BYTES=1000
	cd apps/keyval/robustness/program && $(GO) test -tags long -count=1 -timeout 0 -v -run '^TestMemoryRules$$' . \
		-memory.quota $(QUOTA_MIB) -memory.value $(VALUE_BYTES)

history-model: STEPS = 1000000
history-model: ## check the history against a model: STEPS=1000000 SEED=1
	cd core && $(GO) test -count=1 -timeout 0 -v -run '^TestPastAgainstModel$$' ./fsm -past.steps $(STEPS) -past.seed $(SEED)

# The last line says how many third-party tests passed. The README there lists the failures and
# their reasons.
etcd-suites: build tools-etcd tools-etcdctl tools-kubernetes ## compare keyval with etcd through etcdctl, and run the test suites of etcd and Kubernetes
	@failed=; for module in clients kubernetes; do \
		(cd apps/keyval/robustness/external/$$module && KEYVAL_TEST_BINARY="$$CLONE/bin/keyval" KEYVAL_TEST_ETCD="$$CLONE/bin/tools/etcd/server" \
			KEYVAL_TEST_ETCD_TOOLS="$$CLONE/bin/tools/etcdctl" KEYVAL_TEST_MATRIX=full $(GO) test -tags long -count=1 -timeout 1h .) || failed=1; done; \
		apps/keyval/robustness/etcd/suites/run.sh bin/keyval && [ -z "$$failed" ]

etcd-diff: build tools-etcd ## send the same random requests to etcd and keyval, and compare: HOURS=1 SEED=1
	cd apps/keyval/robustness/external/clients && KEYVAL_TEST_BINARY="$$CLONE/bin/keyval" KEYVAL_TEST_ETCD="$$CLONE/bin/tools/etcd/server" \
		$(GO) test -tags long -count=1 -timeout 0 -v -run '^TestLikeEtcd$$' ./differential -requests 5000 -seed $(SEED) -hours $(HOURS)

etcd-checker: ROUNDS = 200
etcd-checker: build ## judge keyval under faults with etcd's own robustness checker: ROUNDS=200 SEED=1
	cd apps/keyval/robustness/external/checker && $(WITH_FIGURES) KEYVAL_TEST_BINARY="$$CLONE/bin/keyval" \
		$(GO) test -tags long -count=1 -timeout 0 -v . -seed $(SEED) -rounds $(ROUNDS)

etcd-conversion: SEEDS = 15
etcd-conversion: build tools-etcd34 tools-etcd35 tools-etcd36 tools-etcd tools-etcdctl ## convert clusters of etcd 3.4 to 3.7 with a random past, on Debian 12: SEEDS=15 SEED=1
	cd apps/keyval/robustness && KEYVAL_TEST_BINARY="$$CLONE/bin/keyval" KEYVAL_TEST_ETCD="$$CLONE/bin/tools/etcd/server" KEYVAL_TEST_ETCD_TOOLS="$$CLONE/bin/tools/etcdctl" \
		$(GO) test -tags long -count=1 -timeout 0 -v ./etcd/conversion -seed $(SEED) -seeds $(SEEDS) \
		-etcd "$$CLONE/bin/tools/etcd34,$$CLONE/bin/tools/etcd35,$$CLONE/bin/tools/etcd36" $(TESTFLAGS)

MEGABYTES ?= 1000

etcd-move: build tools-etcd tools-etcdctl tools-kubernetes ## move a control plane from etcd to keyval and back, and print the times: MEGABYTES=1000
	cd apps/keyval/robustness/external/kubernetes && KEYVAL_TEST_BINARY="$$CLONE/bin/keyval" KEYVAL_TEST_ETCD="$$CLONE/bin/tools/etcd/server" KEYVAL_TEST_ETCD_TOOLS="$$CLONE/bin/tools/etcdctl" \
		$(GO) test -tags long -count=1 -timeout 2h -v -run '^TestMove$$' . -megabytes $(MEGABYTES)

etcd-runaway: build tools-etcd tools-kubernetes ## fill the quota with one resource of a control plane, on keyval and on etcd, and print what still works
	cd apps/keyval/robustness/external/kubernetes && KEYVAL_TEST_BINARY="$$CLONE/bin/keyval" KEYVAL_TEST_ETCD="$$CLONE/bin/tools/etcd/server" \
		$(GO) test -tags long -count=1 -v -run '^TestRunaway' . -runaway-on-etcd

etcd-archive: build tools-kubernetes tools-seaweedfs ## rebuild a lost control plane from a bucket, and undo the deletion of a namespace: needs age and curl
	cd apps/keyval/robustness/external/kubernetes && KEYVAL_TEST_BINARY="$$CLONE/bin/keyval" $(GO) test -tags long -count=1 -timeout 30m -v -run '^TestArchive' . -archive

FUZZTIME ?= 10s

fuzz: ## run each fuzz target: FUZZTIME=10s
	@GO='$(GO)' sh tools/scripts/fuzz.sh $(FUZZTIME)

pictures: build ## retake the screenshots in docs/learn and docs/web, in seven minutes: needs Chromium
	cd apps/keyval/robustness/external/pages && KEYVAL_TEST_NO_SKIP=1 KEYVAL_DOCS="$$CLONE/docs" KEYVAL_TEST_BINARY="$$CLONE/bin/keyval" \
		$(GO) test -tags long -count=1 -timeout 30m -v -run '^TestPictures' .
