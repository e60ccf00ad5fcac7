#!/bin/sh
# usage: promises.sh GO TOOLS COMMIT
#
# Fails, and says what is missing, unless programs, scripts and command lines that follow
# the manual of a release still work: its Go packages and examples, the HTTP API, commands and flags.
set -eu

go=$1 tools=$2 commit=$3
root=github.com/forkbikash/keyval
work=$(mktemp -d)
old=$work/release
trap 'rm -rf "$work"' EXIT
broken=0

# The packages that the manual shows. All others may change.
documented='
client client/api client/recipes
apps/keyval/app apps/keyval/embedded apps/keyval/keyvaltest apps/keyval/plugs bench
logstore logstore/certify logstore/logstoretest
rafttransport rafttransport/certify rafttransport/transporttest
storage/boltstore storage/guard storage/memstore storage/pebblestore storage/walstore storage/wrapped
transport/checksum transport/grpctransport transport/guard transport/tcp'

# These changes to them are intended. Each line is an extended regular expression for a line of apidiff,
# below a comment with the reason. A release empties the list.
sed '/^#/d' >"$work/intended" <<'END'
END

fail() {
	echo "$1" >&2
	broken=1
}

compare_packages() {
	for package in $documented; do
		(cd "$old" && "$tools/apidiff" -w "$work/api" "$root/$package")
		"$tools/apidiff" -incompatible "$work/api" "$root/$package" >"$work/one"
		sed "s|^- |$package: |" "$work/one"
	done >"$work/changes"
	if grep -vEf "$work/intended" "$work/changes"; then
		fail "these changes break programs that use the packages"
	fi
}

# oasdiff reports a restriction when an integer gets the format int64, or an enum of strings its type.
compare_calls() {
	implied='s/, "format": "int64"//g; s/"type": "string", "(enum|const)"/"\1"/g'
	sed -E "$implied" "$old/core/httpapi/openapi.json" >"$work/then.json"
	sed -E "$implied" core/httpapi/openapi.json >"$work/openapi.json"
	"$tools/oasdiff" breaking --fail-on WARN "$work/then.json" "$work/openapi.json" || broken=1
}

# Prints each flag and subcommand at any depth below a command, as a command line.
command_lines() ( # PROGRAM [COMMAND...]
	program=$1
	shift
	# With an invalid endpoint, no cluster is asked for keys, which would look like subcommands.
	export KEYVAL_ENDPOINTS=https://
	words=$("$program" __complete "$@" - && "$program" __complete "$@" '')
	for word in $words; do
		echo keyval "$@" "$word"
		case $word in
		-* | help) ;; # help is followed by all commands, including itself
		*) command_lines "$program" "$@" "$word" ;;
		esac
	done
)

compare_commands() {
	"$go" build -o "$work/now" "$root/apps/keyval"
	(cd "$old" && "$go" build -o "$work/then" "$root/apps/keyval")
	command_lines "$work/now" >"$work/has"
	command_lines "$work/then" >"$work/had"
	if grep -vxFf "$work/has" "$work/had"; then
		fail "these commands or flags were removed, which breaks scripts"
	fi
}

# Writes a workspace with today's modules and the release's examples.
write_workspace() {
	sed "s| \./| $PWD/|; s|^	\./examples/|	$old/examples/|; s|^	\./|	$PWD/|" go.work >"$work/go.work"
	[ ! -f go.work.sum ] || cp go.work.sum "$work"
	sed -n "s|^	\($root/[^ ]*\) \(v[^ ]*\) => \./|\1@\2 |p" "$old/go.work" | while read -r pin dir; do
		[ ! -d "$dir" ] || "$go" work edit -replace "$pin=$PWD/$dir" "$work/go.work"
	done
}

# Writes the Go guide's first program, and the recipes that it tells readers to copy.
write_go_guide() { # DIR
	mkdir "$1" "$1/hello" "$1/recipes"
	awk '/^```/ && copying { exit } /^package main$/ { copying = 1 } copying' "$old/docs/go.md" >"$1/hello/main.go"
	cp "$old"/apps/keyval/app/internal/examples/*.go "$1/recipes"
	rm "$1"/recipes/*_test.go # they import internal packages
}

# Fails if an example imports a package that compare_packages leaves out.
check_imports() {
	# shellcheck disable=SC2086 # one package per line
	printf '%s\n' $documented >"$work/documented"
	if grep -rhoE --include='*.go' "\"$root/[^\"]+" "$old/examples" | sed "s|\"$root/||; /^examples\//d" | grep -vxFf "$work/documented"; then
		fail "the examples of $commit import these packages: add them to documented in $0"
	fi
}

test_examples() {
	write_workspace
	write_go_guide "$old/examples/embedded/guide" # that module requires the client
	# Some tests start clusters with keyval's own helpers, which may change.
	grep -rl --include='*_test.go' "$root/apps/keyval/lab/" "$old/examples" | xargs rm -f
	check_imports
	for module in "$old"/examples/*/go.mod; do
		GOWORK=$work/go.work "$go" test -C "${module%/go.mod}" -count=1 ./... || fail "an example of $commit no longer works"
	done
}

git clone --quiet --shared --no-checkout . "$old"
git -C "$old" checkout --quiet --detach "$commit"
compare_packages
compare_calls
compare_commands
test_examples
exit $broken
