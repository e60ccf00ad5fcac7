# Builds for other platforms, packages, images and the chart, and their tests.
# The Makefile includes this file, so paths are relative to the repository.

PLATFORMS := linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64 windows/arm64

cross: $(PLATFORMS:%=dist/%) ## build dist/OS/ARCH/keyval for every platform, without cgo

cross-check: ## type-check all packages and their tests for every platform, which is much quicker than cross
	cd tools && GOWORK=off $(MODULES) typecheck $(PLATFORMS)

# Before dist/%, because make 3.81 takes the first rule that matches.
dist/etcd/%: FORCE
	cd tools/etcdctl && GOWORK=off CGO_ENABLED=0 GOOS=$(*D) GOARCH=$(*F) $(GO) build -buildvcs=false -ldflags '-s -w' \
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

tools-debian:
	sh tools/scripts/debianroot.sh

OLD_PACKAGES  = bin/releases/$(RELEASED)-packages
SYSTEMD_TESTS = $(GO) test -tags long -vet=off -count=1 -timeout 30m ./apps/keyval/robustness/walkthrough -packages "$$CLONE/dist/packages"

test-packages: tools-debian tools-deploy
	$(MAKE) package PLATFORMS=linux/amd64 ETCD_IMAGE=

package-check: test-packages tools-helm ## test the packages under systemd, the images, the Compose file and publishing: needs root and mmdebstrap
	cd tools/package && VERSION='$(VERSION)' SOURCE_DATE_EPOCH='$(SOURCE_DATE_EPOCH)' GOWORK=off $(GO) test -vet=off -count=1 -v .
	$(SYSTEMD_TESTS) -run '^Test(Package|Production|Compose)$$' $(TESTFLAGS)
	bin/tools/deploy/bin/actionlint

old-packages:
	@[ -d '$(OLD_PACKAGES)' ] || { source=$$(mktemp -d) && trap 'rm -rf "$$source"' EXIT && \
		git archive $(RELEASED) | tar -xC "$$source" && \
		make -C "$$source" package PLATFORMS=linux/amd64 ETCD_IMAGE= VERSION=$(RELEASED) SOURCE_DATE_EPOCH=$$(git log -1 --format=%ct $(RELEASED)) && \
		mkdir -p bin/releases && mv "$$source/dist/packages" '$(OLD_PACKAGES)'; }

systemd-check: test-packages old-packages ## run all tests under systemd, with the runbooks and an upgrade from the last release: TESTFLAGS='-run Recovery'
	$(SYSTEMD_TESTS) -old-packages "$$CLONE/$(OLD_PACKAGES)" -run '^Test(Package|PackageUpgrade|Compose|Operations|Recovery)$$' $(TESTFLAGS)

PACKAGES := dist/packages

publish: ## build and publish a release's packages, images and chart: VERSION=v0.2.0 REGISTRY=registry.example/team
	@[ -n '$(REGISTRY)' ] && echo '$(VERSION)' | grep -v dirty | grep -qxE 'v[0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z.]+)?' || \
		{ echo 'usage: make publish VERSION=v0.2.0 REGISTRY=registry.example/team' >&2; exit 2; }
	$(MAKE) package
	$(MAKE) chart IMAGE='$(REGISTRY)/keyval'
	sh tools/scripts/publish.sh '$(VERSION)' '$(REGISTRY)' '$(PACKAGES)'

chart: ## add the Helm chart to dist/packages, after make package: IMAGE=registry.example/keyval
	cd tools/package && GOWORK=off $(GO) run . -version '$(VERSION)' -time '$(SOURCE_DATE_EPOCH)' -chart '$(or $(IMAGE),keyval)'

kubernetes-check: build tools-kubernetes tools-helm ## run the chart and the manifests under Kubernetes' controllers: needs root, ip and age
	cd apps/keyval/robustness/external/deploy && KEYVAL_TEST_BINARY="$$CLONE/bin/keyval" \
		$(GO) test -tags long -vet=off -count=1 -timeout 1h -parallel 3 -v -run '^Test(Chart|Controllers)' . -controllers $(TESTFLAGS)
