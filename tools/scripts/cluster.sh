#!/bin/sh
# usage: [HOST=localhost] cluster.sh KEYVAL DIR [FLAG...]
#
# Runs three local nodes at the address HOST, with their data in DIR, and prefixes
# each node's output with its name. Ctrl-C stops them.
set -eu

keyval=$1 dir=$2 host=${HOST:-localhost}
shift 2

pipes=$(mktemp -d)
pids=
# shellcheck disable=SC2317 # a trap calls it
stop() {
	for pid in $pids; do kill -TERM "$pid" 2>/dev/null || :; done
}
trap : INT # the terminal also sends it to the nodes
trap stop TERM HUP
trap 'rm -rf "$pipes"' EXIT

# label prints each input line immediately, which neither sed nor awk guarantees.
label() {
	while IFS= read -r line; do printf '%s | %s\n' "$1" "$line"; done
}

# start runs a node behind a pipe, not in a pipeline, so that its pid is known.
start() {
	name=$1
	shift
	mkfifo "$pipes/$name"
	label "$name" <"$pipes/$name" &
	labels="${labels-} $!"
	"$keyval" -id "$name" "$@" "$dir/$name" >"$pipes/$name" 2>&1 &
	pids="$pids $!"
}

mkdir -p "$dir"
start node0 "$@" -haddr "$host":11000 -raddr "$host":12000
start node1 "$@" -haddr "$host":11001 -raddr "$host":12001 -join "$host":11000
start node2 "$@" -haddr "$host":11002 -raddr "$host":12002 -join "$host":11000

# A trapped signal ends a wait early, so wait again until each node has exited.
failed=0
for pid in $pids; do
	while :; do
		code=0
		wait "$pid" || code=$?
		kill -0 "$pid" 2>/dev/null || break
	done
	[ "$code" -eq 0 ] || failed=1
done
for pid in $labels; do wait "$pid" || :; done
exit $failed
