#!/bin/sh
# backup.sh DIR [KEEP] writes a backup to DIR and keeps the newest KEEP backups, 14 by default. The
# command in COPY is then run with the new file's name, to copy it elsewhere. Nothing is deleted
# unless both succeed. keyval finds the cluster through KEYVAL_ENDPOINTS and KEYVAL_TOKEN, or a login.
set -eu
keep=${2:-14}
case ${1:+$keep} in '' | *[!0-9]*)
	echo 'usage: backup.sh DIR [KEEP], where KEEP is a number of backups' >&2
	exit 2
	;;
esac
cd "$1"
new=keyval-$(date +%Y%m%d-%H%M%S).backup
keyval backup "$new"
if [ -n "${COPY:-}" ]; then
	$COPY "$new"
fi
# The names contain only digits, and sort by time. The new file is kept even if the clock was set
# back and its name does not sort last.
ls keyval-*.backup | grep -vxF "$new" | sort -r | tail -n "+$keep" | while read -r old; do rm -- "$old"; done
