#!/bin/sh
# backup.sh DIR [KEEP] writes a backup to DIR and keeps the newest KEEP backups of the same cluster, 14
# by default. The command in COPY is run with the new file's name, to copy it elsewhere. Nothing is
# deleted unless both succeed, and never a backup of another cluster. KEYVAL_ENDPOINTS names the cluster,
# and KEYVAL_TOKEN or a login gives access.
set -eu
keep=${2:-14}
case ${1:+$keep} in '' | *[!0-9]*)
	echo 'usage: backup.sh DIR [KEEP], where KEEP is a number of backups' >&2
	exit 2
	;;
esac
cd "$1"
# The jobs of two clusters may share DIR, and start in the same second. Neither may overwrite the
# other's file, so each reserves its name.
now=$(date +%Y%m%d-%H%M%S)
new=keyval-$now-$$.backup
if mkdir ".$now.lock" 2>/dev/null; then
	trap 'rmdir ".$now.lock"' EXIT
	[ -e "keyval-$now.backup" ] || new=keyval-$now.backup
fi
keyval backup "$new"
if [ -n "${COPY:-}" ]; then
	$COPY "$new"
fi
if [ -e "$new" ]; then # COPY may have moved it
	keyval backup prune -keep "$keep" "$new"
fi
