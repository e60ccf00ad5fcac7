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
apps/keyval/app apps/keyval/plugs bench core/httpapi core/node
logstore logstore/certify logstore/logstoretest
rafttransport rafttransport/certify rafttransport/transporttest
storage/boltstore storage/guard storage/memstore storage/pebblestore storage/walstore storage/wrapped
transport/checksum transport/grpctransport transport/guard transport/tcp'

# These changes to them are intended. Each line is an extended regular expression for a line of apidiff.
grep -v '^#' >"$work/intended" <<'END'
# The zero value names no level, so that the default can differ from stale.
^core/node: Read(Stale|Leader|Linearizable|Strong): value changed
# A wrapper embeds the node, and so has every method that the API needs.
^core/httpapi: .*(Node|Feed)\.[A-Za-z]+: added
# Table and Choice are aliases of the same structs, which apidiff does not follow into another package.
^apps/keyval/(app|plugs): (Builtin|Choice|Main|Plugs|Run|Table): changed from .*(Plugs|Table|Choice)
^bench: (Run|RunSteady): changed from .*app\.Plugs\) to .*app\.Plugs\)$
# The manual shows none of these.
^core/httpapi: \(\*Handler\)\.(CallerOf|ForwardWrite|MayEnforce|ReadBarrier|WatchGroup|Watches): removed
^core/httpapi: (AnswerError|ErrCertificate|Feed|Node\.Leases): removed
^core/node: Read\.Value: changed from \[\]byte to
^core/node: (Registry\.MinVersion|Status\.Source): removed
^rafttransport/transporttest: Bench(Compare)?: removed
^logstore/logstoretest: (\(\*Card\)\.Operations|CrashSurvey|(ScorecardOptions\.)?Speed|Verdict\.Speed(Of|s)): removed
# These were deprecated.
^client/api: HiddenFigures: removed
^apps/keyval/plugs: Table\.ComesAlong: removed
^core/httpapi: (AfterLeave|ErrStranger|HaveReopened|KeepPlace): removed
^core/node: (\(\*Node\)\.RevisionAt|\(\*StoredState\)\.Refound|Configured|HistoryRoom|ReadRemains|Remains): removed
^(logstore|rafttransport)/[a-z]+: (Kept|Lacks|Rule\.(OfRaft|Relies|Says)|Verdict\.Keeps): removed
^storage/guard: TakeOff: removed
END

# These accept every request that they accepted before: a body of any bytes, and a number in a query.
cat >"$work/compatible" <<'END'
PUT /key/{key} added a schema to the media type `application/octet-stream` of the request body
POST /stream added a schema to the media type `application/vnd.keyval.stream` of the request body
GET /watch for the `query` request parameter `since`, the `type` was changed from `string` to `string, integer`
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
	sed "/examples\/embedded/d; s| \./| $PWD/|; s|^	\./examples/|	$old/examples/|; s|^	\./|	$PWD/|" go.work >"$work/go.work"
	[ ! -f go.work.sum ] || cp go.work.sum "$work"
	sed -n "s|^	\($root/[^ ]*\) \(v[^ ]*\) => \./|\1@\2 |p" "$old/go.work" | while read -r pin dir; do
		[ ! -d "$dir" ] || "$go" work edit -replace "$pin=$PWD/$dir" "$work/go.work"
	done
}

# Writes the program of the manual's section on embedding, with a test that calls it.
write_embedding() { # DIR
	mkdir "$1"
	awk -v dir="$1" '
		/^## / { section = $0 }
		/^```/ { file = "" }
		file { print >file }
		/^```go/ && section == "## Embed a node" { file = dir "/block" ++n ".go"; print "package embed" >file }
	' "$old/docs/custom-backends.md"
	cat >"$1/embed_test.go" <<'END'
package embed

import (
	"net"
	"testing"
)

func TestShop(t *testing.T) {
	var addrs [2]string
	var listeners [2]net.Listener
	for i := range addrs {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		addrs[i], listeners[i] = l.Addr().String(), l
	}
	for _, l := range listeners {
		l.Close()
	}
	dir := t.TempDir()
	for range 2 { // the second run restarts the node
		if err := runShop(t.Context(), dir, addrs[0], addrs[1]); err != nil {
			t.Fatal(err)
		}
	}
}
END
}

test_examples() {
	write_workspace
	write_embedding "$old/examples/custom-transport/embed" # that module requires the program
	for module in "$old"/examples/*/go.mod; do
		GOWORK=$work/go.work "$go" test -C "${module%/go.mod}" -count=1 ./... || fail "an example of $commit no longer works"
	done
}

git clone --quiet --shared --no-checkout . "$old"
git -C "$old" checkout --quiet --detach "$commit"
compare_packages
"$tools/oasdiff" breaking --fail-on WARN --err-ignore "$work/compatible" "$old/core/httpapi/openapi.json" core/httpapi/openapi.json || broken=1
compare_commands
test_examples
exit $broken
