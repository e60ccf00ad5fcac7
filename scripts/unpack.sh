#!/bin/sh
# Unpacks a Debian package into a folder, unless the folder exists: sh unpack.sh PACKAGE FOLDER.
# Nothing is installed, so none of its services is started.
set -eu
package=$1 to=$2
[ ! -d "$to" ] || exit 0
for tool in apt-get dpkg-deb; do
	command -v "$tool" >/dev/null || {
		echo "$tool is needed to unpack Debian's $package: install it, or run this on Debian" >&2
		exit 1
	}
done
rm -rf "$to.new"
mkdir -p "$to.new"
cd "$to.new"
download() { apt-get download -q -o APT::Sandbox::User=root "$package"; }
download || { apt-get update -q && download; }
dpkg-deb -x "$package"_*.deb .
rm "$package"_*.deb
mv "$to.new" "$to"
