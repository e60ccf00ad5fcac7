#!/bin/sh
# run.sh SERVER runs the Kubernetes storage tests against keyval or etcd.
set -e
server=$(realpath -e "${1:?must be the path of keyval or etcd}")
cd "$(dirname "$0")"
bin=$(mktemp -d "${TMPDIR:-/tmp}/etcd-suites.XXXXXX")
trap 'rm -r "$bin"' EXIT
ln -s "$server" "$bin/etcd" # under this name keyval accepts etcd's flags
export ETCD_SERVER="$bin/etcd" GOWORK=off
storage=k8s.io/apiserver/pkg/storage
../each.sh $storage/etcd3 $storage/cacher $storage/storagebackend/factory k8s.io/apiserver/pkg/registry/generic/registry
