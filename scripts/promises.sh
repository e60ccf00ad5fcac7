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

modules() { # in go.work
	"$go" work edit -json | sed -n 's|.*"DiskPath": "\./\(.*\)".*|\1|p'
}

commands() { # of a program, one per line
	"$1" __complete ''
	for group in lease log cert; do
		"$1" __complete "$group" '' | sed "s/^/$group /"
	done
}

flags() { # commands with one flag each, and the global flags
	"$1" __complete -
	commands "$1" | while read -r command; do
		# shellcheck disable=SC2086 # it may be two words
		"$1" __complete $command - | sed -n "s/^-/$command -/p"
	done
}

"$go" build -o "$old/now" "$package"
flags "$old/now" | sort >"$old/flags"
for commit in "$@"; do
	echo "since $commit"
	git clone --quiet --shared --no-checkout . "$old/$commit"
	git -C "$old/$commit" checkout --quiet --detach "$commit"

	for module in $(cd "$old/$commit" && modules); do
		path=$(sed -n "s/^module //p" "$module/go.mod")
		(cd "$old/$commit/$module" && "$tools/apidiff" -m -w "$old/api" "$path") 2>"$old/said" || { cat "$old/said" >&2; exit 1; }
		(cd "$module" && "$tools/apidiff" -m -incompatible "$old/api" "$path") 2>"$old/said" >"$old/changes" || { cat "$old/said" >&2; exit 1; }
		if aliased <"$old/changes" | grep -v "$allowed"; then
			echo "$path: these changes break programs that use it" >&2
			broken=1
		fi
	done

	"$tools/oasdiff" breaking --fail-on WARN "$old/$commit/core/httpapi/openapi.json" core/httpapi/openapi.json || broken=1

	(cd "$old/$commit" && "$go" build -o "$old/then" "$package")
	flags "$old/then" | sort >"$old/had"
	if comm -23 "$old/had" "$old/flags" | grep .; then
		echo "these flags were removed, which breaks scripts" >&2
		broken=1
	fi
done
exit $broken
