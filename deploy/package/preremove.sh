#!/bin/sh
# Runs before the package is removed or upgraded. On removal, dpkg passes "remove", and rpm
# passes 0 if no version will be left.
set -e

case "$1" in
remove | 0)
	if [ -d /run/systemd/system ]; then
		systemctl disable --now keyval-backup.timer keyval-archive.service keyval-archive-verify.timer
		systemctl stop keyval-backup.service keyval-archive-verify.service
		# Last, because a stopping archiver needs the node, to fetch the newest entries.
		systemctl disable --now keyval.service
		echo "keyval: disabled its services and timers: if you install it again, enable them again"
	fi
	;;
esac
