#!/usr/bin/env bash
# Publishes the output of release.sh: its files as the GitHub release of the tag vVERSION, and its images at ghcr.io.
#
#   GH_TOKEN=... deploy/publish.sh VERSION OWNER/REPOSITORY FOLDER
#
# Needs gh, and docker with buildx. After a failure, run it again.
set -euo pipefail
[ $# -eq 3 ] || { sed -n '4p' "$0" | cut -c5- >&2; exit 2; }
version=$1 repository=$2 image=ghcr.io/${2,,}
: "${GH_TOKEN:?set it to a token that may write releases and packages}"
cd "$3"
sha256sum --check --quiet SHA256SUMS
for file in "ringfort-$version"-{{image,minimal}-{amd64,arm64}.tar,source.tar.gz}; do
  [ -f "$file" ] || { echo "publish: $3 lacks $file: run deploy/release.sh $version --built FOLDER --image $image with both architectures" >&2; exit 1; }
done

# The files go first, into a draft: no binary or image may be public without its sources, and an immutable release takes no more files.
release() { gh release "$1" "v$version" --repo "$repository" "${@:2}"; }
if ! is_published=$(release view --json isDraft,assets --jq '(.isDraft | not) and any(.assets[]; .name == "SHA256SUMS")' 2>/dev/null); then
  flags=()
  [[ $version != *-* ]] || flags=(--prerelease)
  # One command makes the draft, fills it and publishes it. A second would look the draft up by its tag, which fails while it is new.
  release create --verify-tag --title "Ringfort $version" "${flags[@]}" --notes \
    "See the [changelog](https://github.com/$repository/blob/v$version/CHANGELOG.md). The image is \`$image:$version\`." -- *
elif [ "$is_published" != true ]; then
  release upload --clobber -- *
  release edit --draft=false
fi

docker login ghcr.io --username "${GITHUB_ACTOR:-${repository%/*}}" --password-stdin <<<"$GH_TOKEN"
for kind in image minimal; do
  tag=$version
  [ $kind = image ] || tag=$version-minimal
  for arch in amd64 arm64; do
    docker load --input "ringfort-$version-$kind-$arch.tar"
    docker tag "ringfort:$tag" "$image:$tag-$arch"
    docker push "$image:$tag-$arch"
  done
  docker buildx imagetools create --tag "$image:$tag" "$image:$tag"-{amd64,arm64}
done
