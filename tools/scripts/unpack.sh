#!/bin/sh
# usage: unpack.sh PACKAGE NAME
#
# Unpacks a Debian package into bin/tools/NAME, unless that exists.
# Nothing is installed, so none of its services is started.
set -eu
cd "$(dirname "$0")/../.."
package=${1:?} to=bin/tools/${2:?}
[ ! -d "$to" ] || exit 0
for tool in apt-get dpkg-deb; do
	command -v "$tool" >/dev/null || {
		echo "$tool is needed to unpack Debian's $package: install it, or run this on Debian" >&2
		exit 1
	}
done
rm -rf "$to.new"
mkdir -p "$to.new"
download() (cd "$to.new" && apt-get download -q -o APT::Sandbox::User=root "$package")
download || { apt-get update -q && download; }
dpkg-deb -x "$to.new"/*.deb "$to.new/files"
mv "$to.new/files" "$to"
rm -r "$to.new"
