#!/bin/sh
# usage: test.sh quick|long 'PACKAGES' [FLAG...]
#
# Runs the quick tests, or the long ones: those in files with the build constraint long. PACKAGES are
# patterns such as ./core/..., and the flags go to go test. RACE=1 enables the race detector.
#
# The lists of files and packages are relative to the repository, so they have no spaces.
# shellcheck disable=SC2046,SC2086
set -uf

# The tests take several go commands. gotestsum runs this script again, reads the events of all of
# them, and prints one summary.
if [ "$1" != events ]; then
	exec bin/tools/test/gotestsum --format pkgname --format-hide-empty-pkg --jsonfile "bin/test-$1.json" --raw-command -- sh "$0" events "$@"
fi
level=$2 patterns='' go=${GO:-go} cgo=${CGO_ENABLED-}
for p in $3; do # a directory needs no ./
	[ "$p" != "${p#[./]}" ] || [ ! -d "${p%/...}" ] || p=./$p
	patterns="${patterns:+$patterns }$p"
done
shift 3

# These packages run without the race detector, which would take seven times as long. Their tests
# drive other processes, compute on one goroutine, or spend their time in third-party engines and
# simulated power cuts. The tests of core/fsm that use goroutines run with it as well.
raceless='^\./(apps/keyval(|-sqlite|/internal/(web/demo/scenes|cli/(interchange|offline|manual/reference))|/robustness/(external/.*|sim|walkthrough))|core/fsm|logstore/logstoretest|rafttransport/certify|storage(|/sqlitestore|/internal/boltfile))$'
concurrent='^(TestReadersDuringWrites|TestListingsWhileKeysAreDeleted)$'

tmp=$(mktemp -d) || exit
trap 'rm -rf "$tmp"' EXIT
trap 'exit 1' INT TERM
chmod 755 "$tmp" # some tests run the program as another user
# By default, a program built with the race detector sleeps for a second before it exits.
export GORACE="atexit_sleep_ms=0 ${GORACE:-}"
failed=0

# packages prints the directories of the files. Those with the most files start first, so that no
# slow package is left running alone at the end.
packages() {
	[ $# -eq 0 ] || printf '%s\n' "$@" | sed 's|/[^/]*$||' | sort | uniq -c | sort -srn | awk '{ print $2 }'
}

# untracked prints the files whose results the test cache must not keep, because it does not notice
# changes to programs, or to files outside a test's module. These are the files in robustness, and
# those that name a parent directory build a program, or run the go command for more than a
# dependency's version.
untracked() {
	printf '%s\n' "$@" | grep '^\./apps/keyval/robustness/'
	grep -E '(\(|= )"\.\./|"go", |fleet\.Build\(' /dev/null "$@" | grep -vF '"list", "-m"' | cut -d : -f 1
}

# selection prints the flags that select the long tests of the packages. They are selected by name, so
# that no quick test runs twice. The names are part of the test cache's key, so it lists no others.
selection() {
	printf '%s -run=^(%s)$' $tags "$(
		for package; do printf '%s\n' $tests | grep "^$package/[^/]*\$"; done |
			xargs grep -hoE '^func (Test|Example|Fuzz)[A-Za-z0-9_]*' | cut -c6- | sort -u | paste -sd '|' -
	)"
}

go_test() { # 'PACKAGES' [FLAG...]
	[ -n "$1" ] || return 0
	(
		list=$1
		shift
		[ "$level" = quick ] || set -- $(selection $list) "$@"
		[ -z "$race" ] || export CGO_ENABLED=1
		if [ -z "${KEYVAL_TEST_BINARY-}" ] && printf '%s\n' $list | grep -q '^\./apps/keyval/robustness/'; then
			export KEYVAL_TEST_BINARY="$tmp/keyval"
			"$go" build $race -o "$tmp/keyval" ./apps/keyval || exit
		fi
		# make lint runs go vet, which here would analyze every dependency again.
		exec "$go" test -json -vet=off -timeout=60m -p=$at_once $race "$@" $list
	) || failed=1
}

# run tests the packages, and lets the test cache skip those that it can track.
run() { # 'PACKAGES' [FLAG...]
	tracked=$(echo "$1" | grep -vxFf "$tmp/untracked") others=$(echo "$1" | grep -xFf "$tmp/untracked")
	shift
	go_test "$tracked" "$@"
	# The race detector needs cgo, but programs that the tests build do not. -exec disables the cache.
	[ -z "$race" ] || [ "$cgo" != 0 ] || set -- -exec 'env CGO_ENABLED=0' "$@"
	go_test "$others" -count=1 "$@"
}

# go test would also compile the packages without tests of this level.
tags=
[ "$level" = quick ] || tags=-tags=long
files=$("$go" list -find $tags -f '{{range .TestGoFiles}}{{$.ImportPath}}/{{.}} {{end}}{{range .XTestGoFiles}}{{$.ImportPath}}/{{.}} {{end}}' $patterns) || exit
files=$(printf '%s\n' $files | sed 's|^github.com/forkbikash/keyval/|./|')
packages $(untracked $files) >"$tmp/untracked"
[ "$level" = quick ] || files=$(grep -lw '^//go:build .*long' /dev/null $files)
tests=$(grep -lE '^func (Test|Example|Fuzz)' /dev/null $files) || {
	echo "$patterns has no $level tests" >&2
	exit 0
}
all=$(packages $tests)

# The tests wait for much of their time, so more packages run at once than there are processors. The
# race detector leaves less idle time, and the long tests run several clusters in each package.
extra=3
[ "$level" = quick ] && [ -z "${RACE-}" ] || extra=1
at_once=$(($(getconf _NPROCESSORS_ONLN) + extra))

if [ -n "${RACE-}" ]; then
	race=-race
	run "$(echo "$all" | grep -vE "$raceless")" "$@"
	[ "$level" = long ] || run "$(echo "$all" | grep -x ./core/fsm)" -run="$concurrent" "$@"
	all=$(echo "$all" | grep -E "$raceless")
fi
race=
run "$all" "$@"
exit $failed
