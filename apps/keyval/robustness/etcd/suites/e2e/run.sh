#!/bin/sh
# run.sh SERVER runs etcd's own end-to-end tests against keyval or etcd.
set -e
server=$(realpath -e "${1:?must be the path of keyval or etcd}")
cd "$(dirname "$0")"
GOFLAGS="$(go env GOFLAGS) -tags=e2e"
export GOFLAGS GOWORK=off E2E_TEST_MINIMAL=1
bin=$(mktemp -d "${TMPDIR:-/tmp}/etcd-suites.XXXXXX")
trap 'rm -r "$bin"' EXIT
mkdir "$bin/real"
go build -o "$bin/real/" go.etcd.io/etcd/etcdctl/v3
ln -s "$server" "$bin/real/etcd" # under this name keyval accepts etcd's flags
for name in etcd etcdctl; do ln -s "$PWD/launch.sh" "$bin/$name"; done
EXPECT_CERTS=$(go list -f '{{.Module.Dir}}' go.etcd.io/etcd/tests/v3/common)/fixtures # go list downloads the module
export EXPECT_CERTS
TESTFLAGS=-bin-dir=$bin ../each.sh go.etcd.io/etcd/tests/v3/common
