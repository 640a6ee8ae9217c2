#!/usr/bin/env bash
# Makes a release: static binaries, .deb, .rpm, images, the sources of all that is in them, the Helm chart, an SBOM and checksums.
#
#   deploy/release.sh VERSION [--arch amd64|arm64]... [--binary FILE | --built FOLDER] [--image NAME] [--compression 1-9] [--output FOLDER]
#
# Without --arch it makes both. --binary packs an existing binary instead of building one; it needs one --arch, and a static one must
# be from this machine, whose C library the notices name. The output goes to target/release-VERSION, which is emptied first, or to
# FOLDER, which must be new or empty. The same commit and the same tools give the same bytes. Needs Cargo, and as Debian packages:
# dpkg, rpm, python3, git, ca-certificates; to build, also gcc, libc6-dev and for arm64 gcc-aarch64-linux-gnu and libc6-dev-arm64-cross.
# Node.js, for the web console, is installed if it is missing. busybox-static, for the image, and the sources are downloaded.
# --built takes binaries that other machines have built from this commit: FOLDER/ARCH/ringfort, and in FOLDER/ARCH/glibc the output
# of packages/glibc-source.sh there. Publish only native builds: Debian's cross packages of glibc get no security updates.
# --image names the image in a registry, without a tag, and makes it the chart's default.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
usage() { sed -n '4p' "$0" | cut -c5-; exit 2; }
fail() { echo "release: $1" >&2; exit "${2:-1}"; }

version='' binary='' prebuilt='' chart_image='' output='' compression=9 arches=()
while [ $# -gt 0 ]; do
  case $1 in
    --arch) arches+=("${2:?--arch needs amd64 or arm64}"); shift 2 ;;
    --binary) binary=$(realpath -e "${2:?--binary needs a file}"); shift 2 ;;
    --built) prebuilt=$(realpath -e "${2:?--built needs a folder}"); shift 2 ;;
    --image) chart_image=${2:?--image needs a name}; shift 2 ;;
    --compression) compression=${2:?--compression needs a number}; shift 2 ;;
    --output) output=${2:?--output needs a folder}; shift 2 ;;
    -*) usage ;;
    *) [ -z "$version" ] || usage; version=$1; shift ;;
  esac
done
[[ $version =~ ^[0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z.]+)?$ ]] || usage
[[ $compression =~ ^[1-9]$ ]] || fail "--compression is from 1 to 9" 2
[[ $chart_image =~ ^([a-z0-9.-]+:[0-9]+/)?[a-z0-9._/-]*$ ]] || fail "--image is a name in lower case, without a tag" 2
[ ${#arches[@]} -gt 0 ] || arches=(amd64 arm64)
for arch in "${arches[@]}"; do
  case $arch in amd64 | arm64) ;; *) fail "no architecture $arch: amd64 or arm64" 2 ;; esac
  for file in ${prebuilt:+ringfort glibc}; do [ -s "$prebuilt/$arch/$file" ] || fail "--built lacks $arch/$file" 2; done
done
if [ -n "$binary" ]; then
  [ -z "$prebuilt" ] || usage
  [ ${#arches[@]} -eq 1 ] || fail "--binary needs one --arch: a binary is for one architecture" 2
else
  grep -qx "version = \"$version\"" "$root/Cargo.toml" || fail "Cargo.toml has another version than $version: change it there first" 2
fi
# Compilers and rpmbuild get these paths in lists that are split at blanks.
for path in "$root" "${CARGO_HOME:-$HOME}" "${CARGO_TARGET_DIR:-}" "${TMPDIR:-}"; do
  [[ $path != *[[:space:]]* ]] || fail "the path '$path' has a blank: use another folder" 2
done
if [ -e "$output" ] && [ -n "$(ls -A "$output")" ]; then
  fail "$output is not an empty folder: name a new one" 2
fi
for tool in dpkg-deb rpmbuild python3 git; do
  command -v $tool >/dev/null || fail "$tool is missing: apt-get install dpkg rpm python3 git"
done
. "$root/tools/toolchain.sh"
need_rust >&2 || fail "Cargo is missing"
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$root" log -1 --format=%ct)} || fail "not a git clone: set SOURCE_DATE_EPOCH"
export SOURCE_DATE_EPOCH LC_ALL=C TZ=UTC PYTHONUTF8=1 PYTHONDONTWRITEBYTECODE=1
umask 022
# 0.2.0-rc.1 comes before 0.2.0 for dpkg and rpm when it is written with a tilde. File names have none: GitHub would rename them.
package_version=${version/-/\~}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
sources=ringfort-$version-source

# busybox ARCH: the shell and tools of the standard image, as Debian's package busybox-static, unpacked in ${busybox[ARCH]}.
# Adds a line to $work/busybox: the architecture, the version, and the source packages that the program is made from.
declare -A busybox
busybox() {
  local format='${Architecture}\t${Version}\t${source:Package} (= ${source:Version}), ${Built-Using}\n'
  busybox[$1]=/
  if [ "$(dpkg-query -W -f '${db:Status-Status} ${Architecture}' busybox-static 2>/dev/null)" = "installed $1" ]; then
    dpkg-query -W -f "$format" busybox-static >>"$work/busybox"
    return
  fi
  local folder=$work/busybox-$1
  busybox[$1]=$folder
  mkdir -p "$folder/lists/partial"
  local apt=(apt-get -qq -o "APT::Architecture=$1" -o "APT::Architectures::=$1" -o "Dir::State::Lists=$folder/lists" -o "Dir::Cache=$folder"
    -o Dir::State::status=/dev/null -o "APT::Sandbox::User=$(id -un)")
  (cd "$folder" && "${apt[@]}" update && "${apt[@]}" download busybox-static && dpkg-deb -x busybox-static_*.deb .) >&2 ||
    fail "cannot download Debian's package busybox-static for $1"
  dpkg-deb -W --showformat="$format" "$folder"/busybox-static_*.deb >>"$work/busybox"
}

is_static() { (cd "$root/deploy/packages" && python3 -c 'import image, sys; sys.exit(image.is_dynamic(image.read_program(*sys.argv[1:])))' "$@"); }

# notices ARCH: writes $work/notices-ARCH, and adds the crates to the sources. For a static binary, it adds a line to $work/glibc: the
# architecture, and the source package of its C library.
notices() {
  local glibc=''
  if [ -z "$binary" ] || is_static "$binary" "$1"; then
    if [ -n "$prebuilt" ]; then glibc=$(cat "$prebuilt/$1/glibc"); else glibc=$("$root/deploy/packages/glibc-source.sh" "$1"); fi
    printf '%s\t%s\n' "$1" "$glibc" >>"$work/glibc"
  fi
  python3 "$root/deploy/packages/notices.py" ${glibc:+--glibc "$glibc"} --archive "$sources.tar.gz" --copy-crates "$work/$sources/crates" \
    >"$work/notices-$1" || fail "cannot collect the notices of the crates"
}

# BusyBox's GPL asks for its source beside it, with that of its C library. The LGPL of the binary's C library asks for its source,
# and for all that it takes to link the binary again.
source_archive() {
  local folder=$work/$sources package list=(git -C "$root" ls-files -z)
  for package in $({ cut -f3 "$work/busybox" && cut -f2 "$work/glibc"; } | tr -d ' ()' | tr , '\n' | sort -u); do
    "$root/deploy/packages/debian-source.sh" "$package" "$folder/debian" >&2 ||
      fail "cannot download the source package $package. If the installed libc6-dev or busybox-static is out of date, upgrade it"
  done
  if ! git -C "$root" ls-files --error-unmatch Cargo.lock >/dev/null 2>&1; then
    # Not a clone: all that .gitignore lets through.
    git init -q --bare "$work/git"
    list=(git -C "$root" --git-dir="$work/git" --work-tree=. ls-files -z --others --exclude-standard)
  fi
  mkdir "$folder/ringfort"
  "${list[@]}" | tar -C "$root" --null --ignore-failed-read -T - -c | tar -C "$folder/ringfort" -x
  [ -n "$binary" ] || cp -r "$root/admin/console/dist" "$folder/ringfort/admin/console/"
  # A binary can be reproduced only with the profile that guided its build.
  for arch in ${prebuilt:+"${arches[@]}"}; do
    [ ! -e "$prebuilt/$arch/profile" ] || cp "$prebuilt/$arch/profile" "$folder/$arch.profdata"
  done
  chmod -R u=rwX,go=rX "$folder"
  archive "$output/$sources.tar.gz" "$work" "$sources"
}

# archive FILE FOLDER NAME: what is in the folder under that name, in the same bytes each time.
archive() {
  tar --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" --format=gnu -C "$2" -c "$3" |
    gzip -n "-$compression" >"$1"
}

# What .deb and .rpm install.
stage() { # binary, folder, notices
  install -D -m 755 "$1" "$2/usr/bin/ringfort"
  install -D -m 644 -t "$2/usr/lib/systemd/system" "$root"/deploy/systemd/*.service
  install -D -m 644 -t "$2/etc/ringfort" "$root"/deploy/config/*.toml
  install -D -m 644 "$3" "$2/usr/share/doc/ringfort/copyright"
  install -D -m 644 -t "$2/usr/share/doc/ringfort" "$root/CHANGELOG.md" "$root"/deploy/{caddy,haproxy,nginx,traefik}/*
  find "$2" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +
}

deb() { # arch, staged folder
  local folder=$work/deb-$1 scripts=$root/deploy/packages
  cp -a "$2" "$folder"
  mkdir "$folder/DEBIAN"
  sed -e "s/@VERSION@/$package_version/" -e "s/@ARCH@/$1/" -e "s/@SIZE@/$(du -sk --apparent-size "$2" | cut -f1)/" \
    "$scripts/deb-control" >"$folder/DEBIAN/control"
  (cd "$folder" && find etc -type f -printf '/%p\n' | sort) >"$folder/DEBIAN/conffiles"
  install -m 755 "$scripts/after-install.sh" "$folder/DEBIAN/postinst"
  install -m 755 "$scripts/before-remove.sh" "$folder/DEBIAN/prerm"
  install -m 755 "$scripts/after-remove.sh" "$folder/DEBIAN/postrm"
  dpkg-deb --root-owner-group -Zgzip "-z$compression" --build "$folder" "$output/ringfort_${version}_$1.deb" >/dev/null
}

rpm_package() { # arch, staged folder
  local machine
  case $1 in amd64) machine=x86_64 ;; arm64) machine=aarch64 ;; esac
  rpmbuild -bb --quiet --target "$machine-linux" --define "_topdir $work/rpm-$1" --define "_rpmdir $work/rpm-$1" \
    --define "_binary_payload w$compression.gzdio" --define "given_version $package_version" --define "staged $2" --define "scripts $root/deploy/packages" \
    "$root/deploy/packages/ringfort.spec" >"$work/rpm.log" 2>&1 || { cat "$work/rpm.log" >&2; fail "rpmbuild failed"; }
  cp "$work/rpm-$1/$machine"/*.rpm "$output/ringfort-$version-1.$machine.rpm"
}

if [ -z "$output" ]; then
  output=$root/target/release-$version
  [[ $binary$prebuilt/ != "$output"/* ]] || fail "$binary$prebuilt is in $output, which is emptied: move it, or name another --output" 2
  rm -rf "$output"
fi
mkdir -p "$output"
output=$(realpath "$output")
if [ -z "$binary" ]; then
  . "$root/tools/console.sh"
  build_console >&2 || fail "the web console could not be built"
fi
# Before the long builds, because downloads can fail.
: >"$work/glibc"
for arch in "${arches[@]}"; do
  busybox "$arch"
  notices "$arch"
done
source_archive
for arch in "${arches[@]}"; do
  built=${binary:-${prebuilt:+$prebuilt/$arch/ringfort}}
  [ -n "$built" ] || built=$("$root/deploy/packages/build-static.sh" "$arch")
  stage "$built" "$work/$arch" "$work/notices-$arch"
  name=ringfort-$version-linux-$arch
  mkdir -p "$work/binary-$arch/$name"
  install -m 755 "$built" "$work/binary-$arch/$name/ringfort"
  install -m 644 "$root/LICENSE" "$work/binary-$arch/$name/"
  install -m 644 "$work/notices-$arch" "$work/binary-$arch/$name/NOTICES"
  archive "$output/$name.tar.gz" "$work/binary-$arch" "$name"
  deb "$arch" "$work/$arch"
  rpm_package "$arch" "$work/$arch"
  image=(python3 "$root/deploy/packages/image.py" --binary "$built" --arch "$arch" --version "$version" --compression "$compression"
    --notices "$work/notices-$arch" --revision "$(git -C "$root" rev-parse HEAD 2>/dev/null || true)" ${binary:+--allow-dynamic})
  "${image[@]}" --output "$output/ringfort-$version-minimal-$arch.tar"
  "${image[@]}" --output "$output/ringfort-$version-image-$arch.tar" --busybox "${busybox[$arch]}"
done
if [ -d "$root/deploy/helm/ringfort" ]; then
  mkdir "$work/chart"
  cp -r "$root/deploy/helm/ringfort" "$work/chart/"
  sed -i -e "s/^version:.*/version: $version/" -e "s/^appVersion:.*/appVersion: \"$version\"/" "$work/chart/ringfort/Chart.yaml"
  [ -z "$chart_image" ] || sed -i "s|^image:.*|image: $chart_image|" "$work/chart/ringfort/values.yaml"
  chmod -R u=rwX,go=rX "$work/chart"
  archive "$output/ringfort-$version-chart.tgz" "$work/chart" ringfort
fi
python3 "$root/deploy/packages/sbom.py" --root "$root" --version "$version" --busybox "$work/busybox" --glibc "$work/glibc" \
  >"$output/ringfort-$version-sbom.cdx.json"
(cd "$output" && sha256sum -- * >"$work/sums" && mv "$work/sums" SHA256SUMS)
echo "$output"
