#!/bin/bash
# usage: machines.sh ROOT DIR COUNT
#
# Boots COUNT machines with systemd from the ROOT of debianroot.sh, at 192.168.0.1, 192.168.0.2 and so on.
# DIR holds their disks, and DIR/share is their /share. It prints the process id of each machine's systemd,
# for nsenter --all --target, and switches them off when its standard input ends. Needs root.
#
# The machines are containers in a private network, so the host needs no systemd and gets no interface.
set -euo pipefail
[[ ${UNSHARED-} ]] || UNSHARED=1 exec unshare --mount --net bash "$0" "$@"
root=$(realpath "$1") dir=$(realpath "$2") count=$3

# Each systemd needs a control group of its own, in the hierarchies in which it tracks processes.
groups=()
for hierarchy in :/sys/fs/cgroup :/sys/fs/cgroup/unified name=systemd:/sys/fs/cgroup/systemd; do
	own=${hierarchy#*:}$(sed -n "s/^[0-9]*:${hierarchy%:*}://p" /proc/self/cgroup)
	[[ ! -e $own/cgroup.procs ]] || groups+=("$(mktemp -d "$own/keyval-XXXXXX")")
done

boot() {
	local disk=$dir/m$1 lib=$root/usr/lib/$HOSTTYPE-linux-gnu group
	for group in "${groups[@]}"; do
		mkdir "$group/m$1"
		echo "$BASHPID" >"$group/m$1/cgroup.procs"
	done
	mkdir "$disk"{,.changes,.work}
	mount -t overlay disk -o "lowerdir=$root,upperdir=$disk.changes,workdir=$disk.work" "$disk"
	echo "127.0.0.1 localhost m$1" >"$disk/etc/hosts"
	LD_LIBRARY_PATH=$lib:$lib/systemd exec "$root/usr/bin/systemd-nspawn" --boot --directory="$disk" --bind="$dir/share:/share" \
		--network-bridge=lan --register=no --keep-unit --resolv-conf=off --link-journal=no --kill-signal=SIGKILL
}

switch_off() {
	kill "${machines[@]}" 2>/dev/null || true
	wait
	for group in "${groups[@]}"; do find "$group" -type d -delete; done
}

machines=()
trap switch_off EXIT
umask 022
mkdir -p "$dir/share"
mount -t tmpfs run /run
ip link add lan up type bridge
for n in $(seq "$count"); do
	boot "$n" >"$dir/m$n.console" 2>&1 </dev/null &
	machines[n]=$!
done
for n in $(seq "$count"); do
	until init=$(pgrep -x -P "${machines[n]}" systemd) && nsenter -a -t "$init" systemctl -q is-active multi-user.target 2>/dev/null; do
		if ((SECONDS > 180)) || ! kill -0 "${machines[n]}" 2>/dev/null; then
			echo "machine $n did not boot:" | cat - "$dir/m$n.console" >&2
			exit 1
		fi
		sleep 0.2
	done
	nsenter -n -t "$init" sh -ec "ip address add 192.168.0.$n/24 dev host0; ip link set host0 up"
	echo "$init"
done
while read -r; do :; done
