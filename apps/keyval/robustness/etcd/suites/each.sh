#!/bin/bash
# each.sh PACKAGE... builds the tests of the packages, which the module in this folder requires,
# and runs those listed in tests.txt, each in its own process and network. QUICK=1 skips the slow
# ones, and RUN=PATTERN selects only matching lines. ALL=1 runs every test, to find the names
# that belong in tests.txt.
set -eu -o pipefail
NS=$(dirname "$(realpath "$0")")/ns.sh BIN=${TMPDIR:-/tmp}/etcd-suites/$(basename "$PWD")
LOGS=$(mktemp -d "${TMPDIR:-/tmp}/etcd-suites.XXXXXX")
export NS BIN LOGS
"$NS" true
mkdir -p "$BIN"
go test -c -o "$BIN/" "$@"
for package; do
	name=${package##*/}
	go list -f '{{.Dir}}' "$package" > "$BIN/$name.dir"
	"$BIN/$name.test" -test.list '^Test' | sed -n "s/^Test/$name.&/p"
done > "$LOGS/names"
[ -n "${ALL:-}" ] || sed "/^#/d; ${QUICK:+/ slow\>/d;}" tests.txt | grep "${RUN:-}" > "$LOGS/names"

one() { # PACKAGE.TEST [slow] [tls] [-test.FLAG]
	cd "$(cat "$BIN/${1%.*}.dir")"
	local mark flags=${TESTFLAGS:-}
	for mark in "${@:2}"; do
		case $mark in
		tls) export EXPECT_TLS=1 ;;
		-*) flags+=" $mark" ;;
		esac
	done
	# shellcheck disable=SC2086 # flags is a list
	if "$NS" timeout -s QUIT -k 5 600 "$BIN/${1%.*}.test" $flags -test.v -test.run "^${1#*.}\$" \
		> "$LOGS/$1" 2>&1 && grep -q "^--- PASS: ${1#*.} " "$LOGS/$1"; then
		echo "$1" >> "$LOGS/passed"
	else
		echo "not passed: $1, see $LOGS/$1"
	fi
}
export -f one
touch "$LOGS/passed"
export TMPDIR=$LOGS/tmp && mkdir "$TMPDIR" && trap 'rm -r "$TMPDIR"' EXIT
xargs -r -a "$LOGS/names" -L 1 -P "$(nproc)" bash -c 'one "$@"' one

all=$(wc -l < "$LOGS/names") passed=$(wc -l < "$LOGS/passed")
echo "$passed of $all tests passed"
((all > 0 && passed == all))
