#!/bin/sh
# usage: benchcompare.sh BENCHSTAT BASE PACKAGE BENCH COUNT
#
# Benchmarks the revision BASE and the working tree alternately, and compares them with benchstat.
set -eu

benchstat=$1 base=$2 package=$3 bench=$4 count=$5
go=${GO:-go}

tmp=$(mktemp -d)
trap 'git worktree remove --force "$tmp/tree" 2>/dev/null || :; rm -rf "$tmp"' EXIT
trap 'exit 1' INT TERM HUP
git worktree add --quiet --detach "$tmp/tree" "$base"
(cd "$tmp/tree" && "$go" test -tags long -c -o "$tmp/base.test" "$package")
"$go" test -tags long -c -o "$tmp/head.test" "$package"

turn=1
while [ "$turn" -le "$count" ]; do
	echo "turn $turn of $count" >&2
	for side in base head; do
		tree=.
		[ "$side" = head ] || tree=$tmp/tree
		(cd "$tree/$package" && "$tmp/$side.test" -test.run '^$' -test.bench "$bench" -test.short) >>"$tmp/$side.txt"
	done
	turn=$((turn + 1))
done
# Older revisions name the same clusters differently.
sed '/^BenchmarkCommit/s|/transport=tcp\(.*\)/value=128|\1/net=local|' "$tmp/base.txt" >"$tmp/renamed.txt"
mv "$tmp/renamed.txt" "$tmp/base.txt"
(cd "$tmp" && "$benchstat" base.txt head.txt)
