#!/bin/sh
# Runs after the package is removed, upgraded or purged. Data is deleted only by dpkg's purge;
# rpm has no equivalent.
set -e

has_data() { [ -n "$(ls -A /var/lib/keyval/ 2>/dev/null)" ]; }

case "$1" in
remove | 0)
	if [ -d /run/systemd/system ]; then
		systemctl daemon-reload
	fi
	if has_data; then
		echo "keyval: the data is still in /var/lib/keyval"
	fi
	;;
purge)
	rm -f /etc/keyval.env /etc/keyval-backup.env /etc/keyval-archive.env
	if [ -L /var/lib/keyval ]; then
		# Its target may hold other files too.
		echo "keyval: /var/lib/keyval was a link: the data is still in $(readlink -m /var/lib/keyval)"
		rm /var/lib/keyval
	elif has_data; then
		# A mount point cannot be removed, so only a remaining file is a failure.
		if ! errors=$(rm -rf /var/lib/keyval 2>&1) && [ -n "$(find /var/lib/keyval ! -type d)" ]; then
			echo "$errors" >&2
			exit 1
		fi
		echo "keyval: deleted the data in /var/lib/keyval"
	else
		rmdir /var/lib/keyval 2>/dev/null || true
		echo "keyval: /var/lib/keyval had no data; data in any other directory remains"
	fi
	# An audit log may have to outlive the data.
	if [ -d /var/log/keyval ] && ! rmdir /var/log/keyval 2>/dev/null; then
		echo "keyval: the logs are still in /var/log/keyval"
	fi
	;;
esac
