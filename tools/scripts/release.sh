#!/bin/sh
# usage: VERSION=v0.2.0 DRY_RUN=0 release.sh
#
# Releases the modules at one version: replaces the pin with that
# version, tags the commit, installs from it, and only then pushes. With DRY_RUN=1 it
# prints the commands and changes nothing.
#
# A tag is permanent: module proxies cache its contents.
set -eu

fail() {
	echo "release: $*" >&2
	exit 1
}

run() {
	echo "+ $*"
	[ "$DRY_RUN" = 1 ] || "$@"
}

# format prints the format version of a commit.
format() {
	git show "$1:core/command/version.go" 2>/dev/null | sed -n 's/^const Version = //p'
}

# check_evidence fails unless all published runs of one kind tested the format of this release.
check_evidence() { # KIND NAME
	commits=$(grep "\"$1\":{\"clusters\":[1-9]" docs/reliability.jsonl | sed -n 's/.*"commits":\[\([^]]*\)].*/\1/p' | tr '",' '  ')
	remedy='see "Publishing the long runs" in CONTRIBUTING.md'
	[ -n "$commits" ] || fail "docs/reliability.jsonl has no $2: $remedy"
	for commit in $commits; do
		tested=$(format "$commit")
		[ -n "$tested" ] || fail "the published $2 tested $commit, which is not a commit of this clone: $remedy"
		[ "$tested" = "$(format HEAD)" ] ||
			fail "the published $2 tested $commit with format $tested, but this release has format $(format HEAD): $remedy"
	done
}

[ -n "${VERSION-}" ] || {
	VERSION=vX.Y.Z DRY_RUN=1
	echo "pass a version to check it: make release VERSION=v0.2.0"
}
[ "$DRY_RUN" = 1 ] && echo "dry run: printing the commands; DRY_RUN=0 runs them"

if [ "$VERSION" != vX.Y.Z ]; then
	case $VERSION in
	v[0-9]*.[0-9]*.[0-9]*) ;;
	*) fail "$VERSION is not a version like v0.2.0" ;;
	esac
	[ -z "$(git tag --list "*/$VERSION")" ] || fail "there are tags of $VERSION already"
	grep -qF "## [${VERSION#v}]" CHANGELOG.md || fail "CHANGELOG.md has no section [${VERSION#v}]"
	[ -z "$(git status --porcelain)" ] || fail "commit or remove what git status shows"
	check_evidence real soak
	check_evidence virtual simulation
	! grep -q '"broken":[1-9]' docs/reliability.jsonl || fail "a run in docs/reliability.jsonl has failed: fix its fault, and publish it again"
fi

# One commit is enough, since no go.sum names our own modules.
run sh tools/scripts/pin.sh "$VERSION"
run make tidy-check standalone
if [ "$DRY_RUN" = 1 ] || ! git diff --quiet; then
	run git commit --all -m "Release $VERSION"
fi

# Tags that were not pushed would block the next attempt.
tags=
trap '[ "$DRY_RUN" = 1 ] || [ -z "$tags" ] || git tag --delete $tags' EXIT
trap 'exit 1' INT TERM
modules=$(sh tools/scripts/released.sh .)
for module in $modules; do
	run git tag -a "$module/$VERSION" -m "$module $VERSION"
	tags="$tags $module/$VERSION"
done
run make pin-check

# The commit requires the tags, so they are pushed together, or not at all.
# shellcheck disable=SC2086
run git push --atomic origin HEAD $tags
tags=

# This tag starts the release workflow. It is pushed alone, because GitHub starts no workflow for a push of
# more than three tags.
run git push origin "HEAD:refs/tags/$VERSION"
