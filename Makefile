# Needs Go, git and a POSIX shell. Other tools are built from tools/ into bin/tools.
# CONTRIBUTING.md explains when to use each target.

# The clone's path may contain spaces and quotes, at which make and the shell would split it. So
# targets have relative paths, and a recipe that needs an absolute one writes "$$CLONE/...".
export CLONE := $(CURDIR)

GO      ?= go
PACKAGE := github.com/forkbikash/keyval/apps/keyval

# All targets use the settings of a release, so that each package is compiled only once, and once more for the
# race detector. A release has no debug information, so none is produced.
export GOFLAGS     := -trimpath -gcflags=all=-dwarf=false -ldflags=-w $(shell $(GO) env GOFLAGS)
export CGO_ENABLED ?= 0

.DEFAULT_GOAL := build

# A comment with ## describes a target for daily work, and one with ### another target of this file.
help:
	@awk -F ':.*## ' '/^[a-z-]+:.* ## / { printf "%-10s %s\n", $$1, $$2 }' Makefile

help-all: ## list the other targets too: benchmarks, long proofs, packages and releases
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "%-22s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

# The program.

VERSION ?= $(patsubst apps/keyval/%,%,$(shell git describe --tags --always --dirty --match 'apps/keyval/v*'))
LINK     = $(GO) build -buildvcs=false -ldflags '-s -w -X $(PACKAGE)/app.version=$(VERSION)'

build: ## build bin/keyval like a release: with its version, and without cgo
	CGO_ENABLED=0 $(LINK) -o bin/ $(PACKAGE)

DIR       ?= data
LOG_STORE ?=
KEYVAL     = bin/keyval
# Not ?=, because some shells export HOST as the machine's name.
HOST       = localhost

cluster: build ## run three local nodes until Ctrl-C: DIR=data LOG_STORE=wal HOST=localhost
	@HOST='$(HOST)' sh tools/scripts/cluster.sh '$(KEYVAL)' '$(DIR)' $(LOG_STORE:%=-log-store=%)

clean: ### delete all build output, including the tools
	rm -rf bin dist

# Tests.

# The race detector needs cgo and a C compiler. CI always enables it.
RACE      ?= $(filter true,$(CI))
TESTFLAGS ?=
TESTS      = GO='$(GO)' RACE='$(RACE)' sh tools/scripts/test.sh

test: tools-test ## run the quick tests that a change can affect: PKG=./core/node RACE=1 TESTFLAGS='-run NAME'
	@$(TESTS) quick '$(or $(PKG),work)' $(TESTFLAGS)

test-long: tools-test tools-etcd tools-etcdctl ## run the tests that make test leaves out
	@KEYVAL_TEST_ETCD="$${KEYVAL_TEST_ETCD:-$$CLONE/bin/tools/etcd/server}" KEYVAL_TEST_ETCD_TOOLS="$$CLONE/bin/tools/etcdctl" \
		$(TESTS) long '$(or $(PKG),work)' $(TESTFLAGS)

test-all: ### run all tests, also those that CI leaves out: needs root, Chromium, FUSE and other programs
	@$(MAKE) -k test test-long package-check

race: ### run the quick tests with the race detector
	@$(MAKE) test RACE=1

LEVEL ?= quick

stress: COUNT = 20
stress: override TESTFLAGS += -count=$(COUNT)
stress: TESTS := sh tools/scripts/busy.sh env $(TESTS)
stress: $(if $(filter long,$(LEVEL)),test-long,test) ## repeat tests on busy processors: PKG=./client COUNT=20 LEVEL=long TESTFLAGS='-run NAME'

slowest: tools-test ### list the slowest tests of the last make test, or of make test-long with LEVEL=long
	@bin/tools/test/gotestsum tool slowest --jsonfile bin/test-$(LEVEL).json --num 40

# The source.

lint: lint-go lint-proto lint-js lint-shell ## run the linters, go vet, and check that generated code is current

fmt: tools-lint ## format the Go source
	bin/tools/lint/golangci-lint fmt

generate: tools-js tools-generate ### generate Go from the .proto files: needs npm
	PATH="$$CLONE/bin/tools/generate:$$PATH" $(BUF) generate

reference: ## generate docs/reference from the program, openapi.json and the kits
	$(GO) test ./apps/keyval/robustness/external/rules -count=1 -update
	$(GO) test ./apps/keyval/internal/cli/manual/reference -count=1 -run TestReference -update

tidy: ## complete each go.mod and go.sum (plain go mod tidy cannot)
	cd tools && GOWORK=off $(MODULES) tidy
	@sh tools/scripts/pin.sh -same

include bench/bench.mk deploy/deploy.mk apps/keyval/robustness/robustness.mk tools/tools.mk

# No target with a plain name is a file.
.PHONY: FORCE $(shell sed -n 's/^\([a-z][a-z0-9-]*\):.*/\1/p' $(MAKEFILE_LIST))
