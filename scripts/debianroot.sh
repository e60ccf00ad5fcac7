#!/bin/sh
# usage: debianroot.sh DIR
#
# Creates a minimal Debian root in DIR, with this machine's release and package mirror,
# unless it already exists.
set -eu

dir=$1
[ ! -d "$dir" ] || exit 0
. /etc/os-release
from=$(apt-get indextargets --format '$(RELEASE) $(REPO_URI)' 'Created-By: Packages' |
	awk -v release="$VERSION_CODENAME" '$1 == release { print $2; exit }')
mkdir -p "$(dirname "$dir")"
rm -rf "$dir.new"
echo "creating a minimal Debian root, which takes a minute the first time"
debootstrap --variant=minbase "$VERSION_CODENAME" "$dir.new" "$from" >"$dir.log" 2>&1 || { tail "$dir.log" >&2; exit 1; }
rm -rf "$dir.new/var/cache/apt/archives" "$dir.log"
mv "$dir.new" "$dir"
