#!/bin/sh
# usage: pin.sh [-check | -same | VERSION], at the top of the repository
#
# The modules require each other at one version, the pin. Without an argument, this script makes it name
# HEAD and commits, unless it is current. -check fails unless it is current. VERSION and -same only write
# that version or the present one into each go.mod and go.work.
#
# A go.mod cannot name the commit that contains it, so the pinned modules still require the previous pin.
# The go command selects the highest version, and the go.mod that a user gets from main has the new one.
set -eu

ours=github.com/forkbikash/keyval/
pin=$(sed -n "s|^[[:space:]]*${ours}[^ ]* \(v[^ ]*\) => .*|\1|p" go.work | head -n 1)

fail() {
	echo "pin: $*" >&2
	exit 1
}

write() { # VERSION
	for file in $(git ls-files '*go.mod' go.work); do
		text=$(sed "s|\(${ours}[^ ]*\) v[0-9][^ ]*|\1 $1|" "$file")
		printf '%s\n' "$text" >"$file"
	done
}

# staleness prints why the pin does not give users the code of HEAD, or nothing if it does.
staleness() {
	released=$(sh "$(dirname "$0")/released.sh" .)
	case $pin in
	*[-.]??????????????-????????????) commit=${pin##*-} ;;
	*) commit=refs/tags/$(echo "$released" | head -n 1)/$pin ;;
	esac
	if ! git merge-base --is-ancestor "$commit" HEAD 2>/dev/null; then
		echo "$pin is not in the history of HEAD"
		return
	fi
	unreleased=$(sed -n 's|^[[:space:]]*\./\([^ ]*\) // unreleased|:!\1|p' go.work)
	# shellcheck disable=SC2086
	git diff -U0 -I "${ours}[^ ]* v[0-9]" "$commit" HEAD -- $released $unreleased |
		sed -n "s|^diff --git a/\([^ ]*\) .*|\1 has changed since $pin|p" | head -n 1
}

case ${1-} in
-same) write "$pin" ;;
-check)
	why=$(staleness)
	[ -z "$why" ] || fail "$why, so go install and go get would fail or use old code: run make pin on main, and push the result without a rebase"
	;;
v[0-9]*) write "$1" ;;
'')
	[ -z "$(git status --porcelain)" ] || fail "a pin can only name a commit: commit or remove what git status shows"
	[ -n "$(staleness)" ] || {
		echo "the pin is current"
		exit
	}
	# A pseudo-version must sort after the last release, or that release would win.
	base=$(git tag --merged HEAD --list '*/v[01].*' | sed 's|.*/||' | grep -v -e - | sort -t . -k 1.2n -k 2n -k 3n |
		awk -F . 'END { if (NR) print $1 "." $2 "." $3 + 1 "-0." }')
	pin=${base:-v0.0.0-}$(TZ=UTC git log -1 --no-show-signature --abbrev=12 --date=format-local:%Y%m%d%H%M%S --format=%cd-%h)
	write "$pin"
	sleep 1 # the go command orders the commits of one second by their hashes
	git commit --quiet --all --message "Pin the modules at $pin"
	echo "pinned $pin: push this unchanged, because a rebase or a squash would invalidate it"
	;;
*) fail "$1 is not a version like v0.1.0" ;;
esac
