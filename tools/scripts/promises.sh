#!/bin/sh
# usage: promises.sh GO TOOLS COMMIT...
#
# Fails, and says what is missing, unless programs, scripts and command lines that were
# written for these commits still work: exported Go, the HTTP API, commands and flags.
set -eu

go=$1 tools=$2
shift 2
package=github.com/forkbikash/keyval/apps/keyval
old=$(mktemp -d)
trap 'rm -rf "$old"' EXIT
broken=0

# These are the newest versions that the program writes and reads, so they increase.
allowed='\(command.Version\|datadir.Format\): value changed'
# The zero value names no level, so that the default can differ from stale.
allowed="$allowed\|node.Read\(Stale\|Leader\|Linearizable\|Strong\): value changed"
# This is a main package for tests, which no program can import. It is now in apps/keyval/robustness/program.
allowed="$allowed\|apps/keyval/process/faultystores: removed"

# These accept every request that they accepted before: a body of any bytes, and a number in a query.
cat >"$old/compatible" <<'END'
PUT /key/{key} added a schema to the media type `application/octet-stream` of the request body
POST /stream added a schema to the media type `application/vnd.keyval.stream` of the request body
GET /watch for the `query` request parameter `since`, the `type` was changed from `string` to `string, integer`
END

# A type that moved to another module leaves an alias, which is the same type for its
# users. apidiff compares where types are declared, so a line that reports only that is
# ignored. The moved type itself is compared with its old form in its new module.
aliased() {
	awk '{
		line = $0
		gsub(/github\.com\/forkbikash\/keyval\/[a-z\/]*\./, "")
		gsub(/\*Watch\)/, "*Detector)") # stall.Watch is an alias of it
		if (match($0, / changed from .*/)) {
			change = substr($0, RSTART + 14)
			half = (length(change) - 4) / 2
			if (substr(change, 1, half) " to " substr(change, 1, half) == change) next
		}
		print line
	}'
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

"$go" build -o "$old/now" "$package"
command_lines "$old/now" >"$old/has"
for commit in "$@"; do
	echo "since $commit"
	git clone --quiet --shared --no-checkout . "$old/$commit"
	git -C "$old/$commit" checkout --quiet --detach "$commit"

	for module in $(sh tools/scripts/released.sh "$old/$commit"); do
		path=$(sed -n "s/^module //p" "$module/go.mod")
		(cd "$old/$commit/$module" && "$tools/apidiff" -m -w "$old/api" "$path") 2>"$old/said" || { cat "$old/said" >&2; exit 1; }
		(cd "$module" && "$tools/apidiff" -m -incompatible "$old/api" "$path") 2>"$old/said" >"$old/changes" || { cat "$old/said" >&2; exit 1; }
		if aliased <"$old/changes" | grep -v "$allowed"; then
			echo "$path: these changes break programs that use it" >&2
			broken=1
		fi
	done

	"$tools/oasdiff" breaking --fail-on WARN --err-ignore "$old/compatible" "$old/$commit/core/httpapi/openapi.json" core/httpapi/openapi.json || broken=1

	(cd "$old/$commit" && "$go" build -o "$old/then" "$package")
	command_lines "$old/then" >"$old/had"
	if grep -vxFf "$old/has" "$old/had"; then
		echo "these commands or flags were removed, which breaks scripts" >&2
		broken=1
	fi
done
exit $broken
