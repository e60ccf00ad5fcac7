#!/bin/sh
# Runs after the package is removed, upgraded or purged. Data is deleted only by dpkg's purge;
# rpm has no equivalent.
set -e

case "$1" in
remove | 0)
	if [ -d /run/systemd/system ]; then
		systemctl daemon-reload
	fi
	if [ -d /var/lib/keyval ]; then
		echo "keyval: the data is still in /var/lib/keyval"
	fi
	;;
purge)
	if [ -d /var/lib/keyval ]; then
		rm -rf /var/lib/keyval
		echo "keyval: deleted the data in /var/lib/keyval"
	fi
	# An audit log may have to outlive the data.
	if [ -d /var/log/keyval ] && ! rmdir /var/log/keyval 2>/dev/null; then
		echo "keyval: the logs are still in /var/log/keyval"
	fi
	;;
esac
