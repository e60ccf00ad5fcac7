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

for group in keyval keyval-backup keyval-archive; do
	getent group $group >/dev/null || groupadd --system $group
done
if ! getent passwd keyval >/dev/null; then
	useradd --system --gid keyval --no-create-home --home-dir /var/lib/keyval --shell /usr/sbin/nologin keyval
fi
exists() { [ -e "$1" ] || [ -L "$1" ]; }
# systemd hides these directories from the archiver only if they exist when it starts.
for dir in /var/lib/keyval /var/log/keyval; do
	exists $dir || install -d -m 700 -o keyval -g keyval $dir
done
# If the settings were conffiles, dpkg would interrupt an upgrade to ask about a changed comment.
for name in keyval.env keyval-backup.env keyval-archive.env; do
	exists /etc/$name || install -m 600 /usr/share/keyval/$name /etc
done
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	if [ -n "$upgraded" ]; then
		# The archiver needs the node when it stops and when it starts. It starts again even if the
		# node does not, because it may have other endpoints.
		case $(systemctl is-active keyval-archive.service || true) in active | activating)
			trap 'systemctl start keyval-archive.service || true' EXIT # it may be masked
			systemctl stop keyval-archive.service
			;;
		esac
		# Restart only this node: the operator decides the order of a rolling upgrade.
		systemctl try-restart keyval.service
		# That skips a failed node, so a repeated upgrade would seem to succeed.
		if systemctl is-failed --quiet keyval.service; then
			echo "keyval: the node has failed: repair and start it, or leave it stopped with: systemctl reset-failed keyval" >&2
			exit 1
		fi
	fi
fi
# Do not start on first install: the node would bootstrap its own cluster and could not join another.
if [ -z "$upgraded" ]; then
	echo "keyval: configure its cluster in /etc/keyval.env, then run: systemctl enable --now keyval"
fi
