#!/bin/sh
# Runs after the package is installed or upgraded. dpkg passes "configure" and the old version;
# rpm passes the number of versions now installed.
set -e

case "$1" in
configure) [ -n "$2" ] && upgraded=yes || upgraded= ;;
1) upgraded= ;;
[2-9]*) upgraded=yes ;;
*) exit 0 ;;
esac

if ! getent passwd keyval >/dev/null; then
	useradd --system --user-group --no-create-home --home-dir /var/lib/keyval --shell /usr/sbin/nologin keyval
fi
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	# Restart only this node: the operator decides the order of a rolling upgrade.
	[ -z "$upgraded" ] || systemctl try-restart keyval.service keyval-archive.service
fi
# Do not start on first install: the node would bootstrap its own cluster and could not join another.
if [ -z "$upgraded" ]; then
	echo "keyval: configure its cluster in /etc/keyval.env, then run: systemctl enable --now keyval"
fi
