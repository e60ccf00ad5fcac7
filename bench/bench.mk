# Benchmarks, which need an idle machine. Each runs three or more alternating rounds. The results are in
# docs/bench, and make plots copies them into the documentation.
# The Makefile includes this file, so paths are relative to the repository.

# $(call go-bench,DIRECTORY,FLAGS) runs Go benchmarks, and names the result after the target. With
# -count, the rounds would not alternate.
go-bench = sh tools/scripts/measured.sh docs/bench/$(@:bench-%=%).txt 'make $@' \
	sh -ec 'for round in 1 2 3; do $(GO) test -C $(1) -tags long -run "^$$" $(2); done'

bench-commit: ## compare log stores, cluster sizes and networks, in five minutes
	@$(call go-bench,bench,-bench Commit)

STEADY_FLAGS ?=

# This benchmark has its own rounds.
bench-steady: ## measure the log stores' tail latency across truncations, in a quarter of an hour: STEADY_FLAGS=-steady.duration=1m
	@sh tools/scripts/measured.sh docs/bench/steady.txt 'make $@$(if $(STEADY_FLAGS), STEADY_FLAGS="$(STEADY_FLAGS)")' \
		$(GO) test -C bench -run '^$$' -bench Steady -timeout 0 -steady.value=16KiB,512KiB -steady.duration=10s -steady.series $(STEADY_FLAGS)

bench-backup: ## measure writes during backups of a million keys, in six minutes
	@$(call go-bench,bench,-bench Backup -benchtime 1x)

PEERS_FLAGS ?=

# $(call peers-bench,FLAGS) runs bench/peers, and names the result after the target.
peers-bench = sh tools/scripts/measured.sh docs/bench/$(@:bench-%=%).txt 'make $@$(if $(PEERS_FLAGS), PEERS_FLAGS="$(PEERS_FLAGS)")' \
	sh -c 'cd bench/peers && exec $(GO) run . -keyval "$$CLONE/bin/keyval" -etcd "$$CLONE/bin/tools/etcd/server" $(1) $(PEERS_FLAGS)'

bench-peers: build tools-etcd tools-nats ## measure keyval, etcd and NATS, in five minutes: PEERS_FLAGS='-rounds 1'
	@$(call peers-bench,-run "op=(write|read|leader)" -nats "$$CLONE/bin/tools/nats/nats-server")

bench-etcd: build tools-etcd ## run etcd's benchmark against keyval and etcd, in two minutes
	@$(call peers-bench,-run op=benchmark -etcd-benchmark "$$CLONE/bin/tools/etcd/benchmark")

bench-millions: build ## measure the memory, disk and restart of two million keys, in twenty minutes and 8 GB: PEERS_FLAGS='-millions 1000000'
	@$(call peers-bench,-millions 2000000)

bench-costs: build tools-etcd tools-etcdctl ## measure the memory and CPU time of a node, its clients and an embedded node, beside etcd, in five minutes: PEERS_FLAGS='-run embedded'
	@$(call peers-bench,-costs -etcdctl "$$CLONE/bin/tools/etcdctl/etcdctl")

FAILOVER_FLAGS ?=

bench-failover: build tools-etcd ## crash, freeze and restart the leaders of keyval and etcd, in ten minutes (needs strace): FAILOVER_FLAGS='-gb 2 -run crash/nodes=3'
	@sh tools/scripts/measured.sh docs/bench/failover.txt 'make $@$(if $(FAILOVER_FLAGS), FAILOVER_FLAGS="$(FAILOVER_FLAGS)")' \
		sh -c 'cd bench/peers && exec $(GO) run ./failover -keyval "$$CLONE/bin/keyval" -etcd "$$CLONE/bin/tools/etcd/server" $(FAILOVER_FLAGS)'

KUBERNETES_FLAGS ?=

# $(call kubernetes-bench,NAME,FLAGS) runs a benchmark of bench/peers/kubernetes, and names the result after the target.
kubernetes-bench = sh tools/scripts/measured.sh docs/bench/$(@:bench-%=%).txt 'make $@$(if $(KUBERNETES_FLAGS), KUBERNETES_FLAGS="$(KUBERNETES_FLAGS)")' \
	sh -c 'cd bench/peers && exec $(GO) run ./kubernetes $(1) -keyval "$$CLONE/bin/keyval" -etcd "$$CLONE/bin/tools/etcd/server" $(2) $(KUBERNETES_FLAGS)'

bench-kubernetes: build tools-etcd tools-kubernetes tools-kwok ## measure keyval and etcd under a real control plane, in seven minutes: KUBERNETES_FLAGS='-tls off,on'
	@$(call kubernetes-bench,control-plane,-kubernetes "$$CLONE/bin/tools/kubernetes/bin" -kwok "$$CLONE/bin/tools/kwok/kwok" \
		-kwok-module "$$(GOWORK=off $(GO) list -C ../../tools/kwok -m -f {{.Dir}} sigs.k8s.io/kwok)")

bench-pods: build tools-etcd tools-kubernetes ## measure the CPU, memory and restart of keyval and etcd with large pods, in eight minutes and 4 GB
	@$(call kubernetes-bench,pods,-kubernetes "$$CLONE/bin/tools/kubernetes/bin")

bench-flood: build tools-etcd ## measure other writes while one prefix sends five times the capacity, beside etcd, in six minutes
	@$(call kubernetes-bench,flood)

plots: ## plot the results, and write their tables into the documentation
	cd tools && GOWORK=off $(GO) run ./plots

BASE  ?= HEAD
BENCH ?= .
COUNT ?= 6

bench-compare: tools-generate ## compare speed with another revision: BASE=main PKG=./bench BENCH=Commit COUNT=6
	@GO='$(GO)' sh tools/scripts/benchcompare.sh "$$CLONE/bin/tools/generate/benchstat" '$(BASE)' '$(or $(PKG),./bench)' '$(BENCH)' '$(COUNT)'
