#!/bin/sh
# Prints the source package of the C library that build-static.sh links on this machine, as glibc=VERSION.
#
#   glibc-source.sh amd64|arm64
set -eu
package=libc6-dev-$1-cross
[ "$1" != "$(dpkg --print-architecture)" ] || package=libc6-dev:$1
# A cross package is repacked from glibc, and names it only as Built-Using.
dpkg-query -W -f '${source:Package} (= ${source:Version}), ${Built-Using}\n' "$package" 2>/dev/null | tr -d ' ()' | tr , '\n' | grep '^glibc=' || {
  echo "release: the C library for $1 is missing: apt-get install $package" >&2
  exit 1
}
