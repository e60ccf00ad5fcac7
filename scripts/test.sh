#!/bin/sh
# usage: test.sh quick|long 'FOLDERS' [FLAG...]
#
# Runs the quick tests, or the long ones: those in files with the build constraint long.
# FOLDERS are patterns such as ./core/node or ./core/..., or empty for all modules. The flags go
# to go test. The environment sets GO and GOTESTSUM, RACE to enable the race detector, STORES,
# APART, SEQUENTIAL and CONCURRENT (see the Makefile), RACELESS for what runs without the race detector, and BINARY
# for the program that the tests run (empty if they build it).
set -u

level=$1 folders=$2
shift 2
failed=
# By default, a program built with the race detector sleeps for a second before it exits.
export GORACE="atexit_sleep_ms=0 ${GORACE:-}"

# group tests PACKAGES, which share a module or the workspace, relative to DIR. The other
# groups still run if one fails.
group() { # DIR 'PACKAGES' [FLAG...]
	dir=$1 packages=$2
	shift 2
	race=${RACE:+-race} binary=${KEYVAL_TEST_BINARY:-}
	for raceless in $RACELESS; do
		case "$dir/" in "$raceless"/* | "./$raceless"/*) race= binary=${binary:-${BINARY:-}} ;; esac
	done
	if [ "$level" = quick ]; then
		find_quick || return 0
		set -- -timeout=60m "$@"
	else
		find_long || return 0
		set -- -timeout=60m -tags=long -run="^($names)\$" "$@"
	fi
	cgo=${CGO_ENABLED:-}
	if [ -n "$race" ] && [ "$cgo" = 0 ]; then
		# The race detector needs cgo. Programs that the tests build do not.
		cgo=1
		set -- -exec 'env CGO_ENABLED=0' "$@"
	fi
	(cd "$dir" && CGO_ENABLED=$cgo KEYVAL_TEST_BINARY=$binary "$GOTESTSUM" --format pkgname --format-hide-empty-pkg -- -count=1 $race "$@" $packages) ||
		failed="$failed $dir"
}

# find_quick leaves out packages without tests, which go test would build.
find_quick() {
	packages=$(cd "$dir" && "$GO" list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' $packages) ||
		{ failed="$failed $dir"; return 1; }
	[ -n "$packages" ]
}

# find_long finds the names and packages of the long tests, so that no quick one runs twice.
find_long() {
	of='{{range .TestGoFiles}}{{$.Dir}}/{{.}} {{end}}{{range .XTestGoFiles}}{{$.Dir}}/{{.}} {{end}}'
	files=$(cd "$dir" && "$GO" list -tags long -f "$of" $packages) || { failed="$failed $dir"; return 1; }
	files=$(grep -lw '^//go:build .*long' /dev/null $files) || return 1
	names=$(sed -n 's/^func \(Test[A-Za-z0-9_]*\)(.*/\1/p' $files | sort -u | paste -sd '|' -)
	packages=$(printf '%s\n' "$files" | sed 's|/[^/]*$||' | sort -u)
}

if [ -n "$folders" ]; then
	for folder in $folders; do
		case $folder in
		*/...) group "${folder%/...}" ./... "$@" ;;
		*) group "$folder" . "$@" ;;
		esac
	done
else
	# Packages start in the order listed, so the slowest come first.
	stores=$(printf '/%s$|' $STORES)
	if [ -n "$RACE" ]; then
		group . "./apps/keyval/process $("$GO" list work | grep -vE "$(printf '/%s$|' $SEQUENTIAL)${stores%|}")" "$@"
		[ "$level" = long ] || group core/fsm . -run="^($CONCURRENT)\$" "$@"
	else
		group . "./apps/keyval/process ./apps/keyval/walkthrough $("$GO" list work | grep -vE "${stores%|}")" "$@"
	fi
	for module in $APART; do group "$module" ./... "$@"; done
	if [ -n "$RACE" ]; then
		RACE=
		group . "$(printf './%s ' $SEQUENTIAL)" "$@"
	fi
	for module in $STORES; do group "$module" . "$@"; done
fi
[ -z "$failed" ] || { echo "tests failed in:$failed" >&2; exit 1; }
