#!/bin/sh
# Installs the control plane of Kubernetes and kubectl into a folder, unless that has it: sh install.sh VERSION FOLDER.
set -eu
version=$1 to=$2
[ "$(cat "$to/version" 2>/dev/null)" != "$version" ] || [ ! -x "$to/bin/kubectl" ] || exit 0
command -v micromamba >/dev/null || {
	echo "micromamba is needed to install kubernetes-server $version from conda-forge: put it on the PATH" >&2
	exit 1
}
rm -rf "$to"
micromamba create -q -y -p "$to" --override-channels -c conda-forge "kubernetes-server==$version" "kubernetes-client==$version"
echo "$version" >"$to/version"
