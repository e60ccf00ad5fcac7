#!/bin/sh
# usage: publish.sh VERSION REGISTRY DIR
#
# Publishes a release: pushes the images and the chart in DIR to REGISTRY, such as
# registry.example/team, and then attaches all files to a GitHub release of the existing tag VERSION.
# It can be run again after a failure.
#
# Needs skopeo, helm and gh, with REGISTRY_USER, REGISTRY_PASSWORD and gh's credentials.
set -eu

fail() {
	echo "publish: $*" >&2
	exit 1
}

version=$1 registry=$2 packages=$3
: "${REGISTRY_USER:?set it to log in to $registry}" "${REGISTRY_PASSWORD:?set it to log in to $registry}"
prefix=$packages/keyval_$(echo "${version#v}" | tr - .)
chart=$packages/keyval-${version#v}.tgz
for file in "${prefix}_image.tar" "${prefix}_etcd-image.tar" "$chart"; do
	[ -f "$file" ] || fail "$file is missing: build a release's version, for all platforms"
done
# Users may have pulled a published version, so it must not change.
if answer=$(gh api "repos/{owner}/{repo}/releases/tags/$version" 2>&1); then
	fail "the release $version exists: choose a new version"
fi
case $answer in
*'HTTP 404'*) ;;
*) fail "cannot tell whether the release $version exists: $answer" ;;
esac

logins=$(mktemp -d)
trap 'rm -rf "$logins"' EXIT
trap 'exit 1' INT TERM
export REGISTRY_AUTH_FILE="$logins/config.json" HELM_REGISTRY_CONFIG="$logins/config.json"
printf %s "$REGISTRY_PASSWORD" | skopeo login --username "$REGISTRY_USER" --password-stdin "${registry%%/*}"

# push pushes an image under the tag that its archive names.
push() { # ARCHIVE REPOSITORY
	tag=$(tar -xOf "$1" index.json | sed 's/.*"org.opencontainers.image.ref.name":"\([^"]*\)".*/\1/')
	skopeo copy --all --preserve-digests "oci-archive:$1" "docker://$registry/$2:$tag"
}
push "${prefix}_image.tar" keyval
push "${prefix}_etcd-image.tar" keyval/etcd
helm push "$chart" "oci://$registry/charts"

case $version in
*-*) prerelease=true ;;
*) prerelease=false ;;
esac
gh release create "$version" --verify-tag --prerelease=$prerelease --title "keyval $version" \
	--notes "Read the [changelog](https://github.com/forkbikash/keyval/blob/$version/CHANGELOG.md) before you upgrade." "$packages"/*
