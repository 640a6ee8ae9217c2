#!/usr/bin/env bash
# Copies a source package, in exactly this version, from the machine's apt repositories into a folder.
#
#   debian-source.sh NAME=VERSION FOLDER
#
# A version never changes, so downloads stay in ~/.cache/ringfort/sources. The machine's apt settings are only read.
set -euo pipefail
cache=${XDG_CACHE_HOME:-$HOME/.cache}/ringfort/sources
kept=$cache/$1
mkdir -p "$cache"
exec 9>"$cache/lock"
flock 9
if [ ! -d "$kept" ]; then
  work=$(mktemp -d "$cache/download.XXXXXX")
  trap 'rm -rf "$work"' EXIT
  mkdir -p "$work"/{lists/partial,repositories,files}
  for list in /etc/apt/sources.list /etc/apt/sources.list.d/*.{list,sources}; do
    [ ! -f "$list" ] || sed -e '/^deb-src /d' -e 's/^deb /deb-src /' -e 's/^Types:.*/Types: deb-src/' "$list" >"$work/repositories/${list##*/}"
  done
  apt=(apt-get -qq -o Dir::Etc::SourceList=/dev/null -o "Dir::Etc::SourceParts=$work/repositories" -o "Dir::State::Lists=$work/lists"
    -o "Dir::Cache=$work" -o "APT::Sandbox::User=$(id -un)")
  "${apt[@]}" update || echo "release: going on with the repositories that offer sources" >&2
  (cd "$work/files" && "${apt[@]}" source --download-only --only-source "$1")
  mv "$work/files" "$kept"
fi
install -D -m 644 -t "$2" "$kept"/*
