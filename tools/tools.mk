# The linters, the checks of modules and releases, and the tools that all targets use.
# The Makefile includes this file, so paths are relative to the repository.

MODULES := $(GO) run ./modules

# The linters include go vet. With -trimpath, cached cgo output may name the files of another clone.
lint-go: GOLANGCI = "$$CLONE/bin/tools/lint/golangci-lint"
lint-go: tools-lint
	$(GOLANGCI) run $$(sed -n 's|^[[:space:]]*\(\./[^ ]*\).*|\1/...|p' go.work)
	CGO_ENABLED=1 GOFLAGS="$$GOFLAGS -trimpath=false" $(GOLANGCI) run ./apps/keyval/internal/server/timerslack
	for module in tools tools/package; do \
		(cd "$$module" && GOWORK=off $(GOLANGCI) run ./...) || exit; \
	done

lint-shell:
	git ls-files -z '*.sh' .ci/run | xargs -0 shellcheck

# Node.js and npm are needed only for these tools and for the tests of the pages. buf comes from its
# makers' package, since it takes minutes to compile.
JS_TOOLS = tools/js/node_modules
BUF      = $(JS_TOOLS)/.bin/buf

tools-js: $(JS_TOOLS)/.package-lock.json

lint-proto: tools-js tools-generate
	$(BUF) lint
	PATH="$$CLONE/bin/tools/generate:$$PATH" sh tools/scripts/generated.sh $(BUF)

lint-js: tools-js ## check the types of the pages' JavaScript, and lint it
	$(JS_TOOLS)/.bin/tsc -p tools/js
	$(JS_TOOLS)/.bin/eslint -c tools/js/eslint.config.js apps/keyval/internal/web/ui/assets apps/keyval/internal/web/demo/page

$(JS_TOOLS)/.package-lock.json: tools/js/package-lock.json
	cd tools/js && npm ci --ignore-scripts --prefer-offline --no-audit --no-fund
	@touch $@

# The modules, as seen without go.work.

tidy-check: ## check that each go.mod and go.sum is complete
	cd tools && GOWORK=off $(MODULES) tidy-check
	for module in tools/go.mod tools/*/go.mod; do GOWORK=off $(GO) -C "$${module%/*}" mod tidy -diff || exit; done

standalone: ## build each module outside the workspace, and type-check its tests
	cd tools && GOWORK=off $(MODULES) standalone

test-tools: ## test the programs that maintain the modules and draw the plots
	cd tools && GOWORK=off $(GO) test -vet=off ./...

pin: ## make the modules require each other's current code, and commit: the last step before publishing main
	@sh tools/scripts/pin.sh

pin-check: ## check that the pin of HEAD is current, and go install and go get from it
	@sh tools/scripts/pin.sh -check
	cd tools && GOWORK=off $(MODULES) install

# The last release.
RELEASED ?= 9748e300

promises: tools-promises ## check that what the last release's manual shows still works
	@sh tools/scripts/promises.sh '$(GO)' "$$CLONE/bin/tools/promises" $(RELEASED)

VULNDB ?= https://vuln.go.dev

# The modules that users run or import. The rest of the workspace tests and measures them.
vulncheck: tools-vuln ## look for known vulnerabilities in code that keyval calls: VULNDB=file:///a/copy
	@sh tools/scripts/vulncheck.sh 'bin/tools/vuln/govulncheck' '$(VULNDB)' \
		-C apps/keyval $(foreach module,apps/keyval apps/keyval-sqlite client core logstore rafttransport storage storage/sqlitestore transport,github.com/forkbikash/keyval/$(module)/...)

release: ## print the release commands, or run them: VERSION=v0.2.0 DRY_RUN=0
	@GO='$(GO)' VERSION='$(if $(filter command line environment,$(origin VERSION)),$(VERSION))' DRY_RUN=$(or $(DRY_RUN),1) sh tools/scripts/release.sh

# The tools. Each group is a separate module, so that their dependencies do not conflict. The go
# command rebuilds a tool only when its inputs have changed.

tools-generate:
	@GOWORK=off $(GO) build -C tools -o ../bin/tools/generate/ tool

tools-%: FORCE
	@GOWORK=off $(GO) build -C tools/$* -o ../../bin/tools/$*/ tool

# $(call conda,NAME,PACKAGES) installs packages from conda-forge in bin/tools/NAME, unless they are there.
conda = [ "$$(cat bin/tools/$(1)/packages 2>/dev/null)" = '$(2)' ] || { \
	micromamba create -q -y -p "$$CLONE/bin/tools/$(1)" --override-channels -c conda-forge $(2) && \
	echo '$(2)' >bin/tools/$(1)/packages; }

tools-deploy: ## install actionlint and docker-compose from conda-forge: needs micromamba
	@$(call conda,deploy,actionlint==1.7.12 docker-compose==5.5.1)

tools-prometheus: ## unpack Debian's prometheus and promtool, for the alert tests
	@sh tools/scripts/unpack.sh prometheus prometheus

tools-etcd34: ## unpack Debian 12's etcd 3.4, for the tests of the conversion
	@sh tools/scripts/unpack.sh etcd-server etcd34/server-package
	@sh tools/scripts/unpack.sh etcd-client etcd34/client-package

KUBERNETES := 1.34.3

tools-kubernetes: ## install the Kubernetes control plane from conda-forge, for a test: needs micromamba
	@$(call conda,kubernetes,kubernetes-server==$(KUBERNETES) kubernetes-client==$(KUBERNETES))

HELM_VERSION := 4.2.0

tools-helm: ## install Helm from conda-forge, for the chart's tests: needs micromamba
	@$(call conda,helm,kubernetes-helm==$(HELM_VERSION))

SEAWEEDFS := 4.18

tools-seaweedfs: ## install an S3 server from conda-forge, for the archive's tests: needs micromamba
	@$(call conda,seaweedfs,seaweedfs==$(SEAWEEDFS))
