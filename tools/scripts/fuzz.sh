#!/bin/sh
# usage: fuzz.sh TIME
#
# Runs every fuzz target of the workspace, one after the other, each for TIME.
set -eu

GO=${GO:-go}
time=$1

# go test -list prints the targets of a package, then "ok" and the package.
list=$("$GO" test -list '^Fuzz' work)
targets=$(printf '%s\n' "$list" | awk '
	/^Fuzz/ { names[++n] = $1 }
	$1 == "ok" { for (i = 1; i <= n; i++) print $2, names[i]; n = 0 }')

if [ -z "$targets" ]; then
	echo "fuzz: no fuzz targets found" >&2
	exit 1
fi
log=$(mktemp)
trap 'rm -f "$log"' EXIT

# run_target fuzzes one target. At the time limit, go test may interrupt a busy worker
# and report a failure; a real failure writes its input to a file.
run_target() {
	"$GO" test -run '^$' -fuzz "^$2\$" -fuzztime "$time" "$1" </dev/null >"$log" 2>&1 && failed=0 || failed=1
	cat "$log"
	[ "$failed" -eq 0 ] && return
	grep -q 'Failing input written' "$log" && return 1
	grep -qx '    context deadline exceeded' "$log" && echo "(the time limit was reached; this is not a finding)"
}

printf '%s\n' "$targets" | while read -r package name; do
	echo "== $package $name"
	run_target "$package" "$name"
done
