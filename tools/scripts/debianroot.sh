#!/bin/sh
# usage: debianroot.sh
#
# Creates a small Debian root with systemd in bin/debian, for machines.sh, unless that is up to date. It
# has this machine's release, and comes from its package mirror.
set -eu

cd "$(dirname "$0")/../.."
dir=bin/debian
packages=systemd-sysv,systemd-container,dbus,iproute2,procps,passwd,sudo,age,rpm
[ "$(cat "$dir/packages" 2>/dev/null)" != "$packages" ] || exit 0
if [ "$(id -u)" != 0 ] || ! command -v mmdebstrap >/dev/null; then
	echo "cannot create a Debian root: install mmdebstrap, and run this as root on Debian" >&2
	exit 1
fi
# shellcheck source=/dev/null
. /etc/os-release
# shellcheck disable=SC2016 # apt-get expands them
from=$(apt-get indextargets --no-release-info --format '$(RELEASE) $(REPO_URI)' 'Created-By: Packages' |
	awk -v release="$VERSION_CODENAME" '$1 == release { print $2; exit }')
mkdir -p bin
rm -rf "$dir"
echo "creating a Debian root, which takes a minute"
# In a namespace, an interrupted run leaves nothing mounted.
unshare --mount mmdebstrap --variant=apt --include="$packages" --dpkgopt=force-unsafe-io \
	"$VERSION_CODENAME" "$dir" "$from" >"$dir.log" 2>&1 || { tail "$dir.log" >&2; exit 1; }
rm -f "$dir.log" "$dir/etc/hostname" "$dir/etc/resolv.conf" "$dir/etc/apt/sources.list" "$dir/var/lib/dbus/machine-id"
: >"$dir/etc/machine-id"
echo "$packages" >"$dir/packages"
