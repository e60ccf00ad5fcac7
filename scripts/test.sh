#!/bin/sh
# usage: test.sh quick|long 'FOLDERS' [FLAG...]
#
# Runs the quick tests, or the long ones: those in files with the build constraint long.
# FOLDERS are patterns such as ./core/node or ./core/..., or empty for all modules. The flags go
# to go test. The environment sets GO and GOTESTSUM, RACE to enable the race detector, APART,
# SLOWEST, STORES, SEQUENTIAL, CONCURRENT and RACELESS (see the Makefile), and BINARY for the program
# that the tests of the RACELESS modules run (empty if they build it).
# shellcheck disable=SC2046,SC2086 # lists of packages and files, without spaces
set -u

# The tests take several go commands. gotestsum runs this script again, reads the events of all of
# them, and prints one summary.
if [ "$1" != events ]; then
	exec "$GOTESTSUM" --format pkgname --format-hide-empty-pkg --jsonfile "bin/test-$1.json" --raw-command -- sh "$0" events "$@"
fi
level=$2 folders=$3
shift 3
failed=
repository=github.com/forkbikash/keyval
# By default, a program built with the race detector sleeps for a second before it exits.
export GORACE="atexit_sleep_ms=0 ${GORACE:-}"
# Without debug information, the programs that the tests build are linked in half the time.
GOFLAGS="-ldflags=-w $("$GO" env GOFLAGS)"
export GOFLAGS

# group tests PACKAGES, which share a module or the workspace, relative to DIR. The other
# groups still run if one fails.
group() { # DIR 'PACKAGES' [FLAG...]
	dir=$1 packages=$2
	shift 2
	race=${RACE:+-race} binary=${KEYVAL_TEST_BINARY:-}
	for raceless in ${RACELESS:?}; do
		case "$dir/" in "$raceless"/* | "./$raceless"/*) race='' binary=${binary:-${BINARY:-}} ;; esac
	done
	if [ "$level" = quick ]; then
		find_tests || return 0
	else
		find_tests -tags=long || return 0
		# They are selected by name, so that no quick test runs twice.
		names=$(sed -n 's/^func \(Test[A-Za-z0-9_]*\)(.*/\1/p' $files | sort -u | paste -sd '|' -)
		set -- -tags=long -run="^($names)\$" "$@"
	fi
	cgo=${CGO_ENABLED:-}
	if [ -n "$race" ] && [ "$cgo" = 0 ]; then
		# The race detector needs cgo. Programs that the tests build do not.
		cgo=1
		set -- -exec 'env CGO_ENABLED=0' "$@"
	fi
	# make lint runs go vet, which here would analyze every dependency again.
	(cd "$dir" && CGO_ENABLED=$cgo KEYVAL_TEST_BINARY=$binary "$GO" test -json -vet=off -count=1 -timeout=60m $race "$@" $packages) ||
		failed="$failed $dir"
}

# find_tests sets files to the files that have tests of this level, and packages to their directories.
# go test would also build the other packages.
find_tests() { # [FLAG...]
	of='{{range .TestGoFiles}}{{$.ImportPath}}/{{.}} {{end}}{{range .XTestGoFiles}}{{$.ImportPath}}/{{.}} {{end}}'
	files=$(cd "$dir" && "$GO" list -find "$@" -f "$of" $packages) || { failed="$failed $dir"; return 1; }
	files=$(printf '%s\n' $files | sed "s|^$repository/||")
	[ "$level" = quick ] || files=$(grep -lw '^//go:build .*long' /dev/null $files)
	files=$(grep -lE '^func (Test|Example|Fuzz)' /dev/null $files) || return 1
	packages=$(printf '%s\n' "$files" | sed "s|/[^/]*\$||; s|^|$repository/|" | awk '!seen[$0]++')
}

# test_most tests the workspace, except for the packages in $rest.
test_most() {
	if [ "$level" = quick ] && [ -z "$RACE" ]; then
		# These tests wait for much of their time, so more packages run at once than there are
		# processors. A test binary that is kept is linked again only after its code changes.
		set -- -p=$(($(getconf _NPROCESSORS_ONLN) + 3)) -o=bin/tests/ -ldflags='-s -w' "$@"
	fi
	group . "$(printf '%s\n' "$all" | grep -vxF "${rest:-none}")" "$@"
	[ "$level" = long ] || [ -z "$RACE" ] || group core/fsm . -run="^($CONCURRENT)\$" "$@"
}

# test_rest tests those packages, without the race detector, and the other modules.
test_rest() {
	with_race=$RACE RACE=
	[ -z "$rest" ] || group . "$rest" "$@"
	RACE=$with_race
	for module in $APART; do group "$module" ./... "$@"; done
}

report() {
	[ -z "$failed" ] || { echo "tests failed in:$failed" >&2; exit 1; }
}

if [ -n "$folders" ]; then
	for folder in $folders; do
		case $folder in
		*/...) group "${folder%/...}" ./... "$@" ;;
		*) group "$folder" . "$@" ;;
		esac
	done
	report
	exit
fi

# Packages start in the order listed.
all=$("$GO" list -find $(printf './%s ' $SLOWEST) work) || exit
rest=
if [ -n "$RACE" ]; then
	rest=$("$GO" list -find $(printf './%s ' $SEQUENTIAL $STORES)) || exit
elif [ "$level" = quick ]; then
	# bin/tests can hold only one binary of each name.
	rest=$(printf '%s\n' "$all" | awk -F / 'seen[$NF]++')
fi

# With the race detector, and in the long tests, one half already keeps the processors busy. A second
# would make requests time out.
if [ -n "$RACE" ] || [ "$level" = long ]; then
	test_most "$@"
	test_rest "$@"
	report
	exit
fi

# Both halves need these packages, and would compile them at the same time. The tests report errors.
"$GO" build ./apps/keyval/app 2>/dev/null

events=$(mktemp) || exit
trap 'rm -f "$events"' EXIT
trap 'exit 1' INT TERM
# The halves run at once. One keeps its events in a file, so that lines do not mix. This is a pipeline
# because a job in the background, and every program that its tests start, would ignore Ctrl-C.
{
	test_rest "$@" >"$events"
	echo "$failed"
} | {
	test_most "$@" </dev/null
	read -r others || others='the other modules'
	cat "$events"
	failed=$failed${others:+ $others}
	report
}
