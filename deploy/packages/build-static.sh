#!/usr/bin/env bash
# Builds the static binary of a release or an image, and prints its path. Build the web console first.
#
#   build-static.sh amd64|arm64
set -euo pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)
fail() { echo "release: $1" >&2; exit 1; }
case ${1:-} in
  amd64) triple=x86_64-unknown-linux-gnu linker=x86_64-linux-gnu-gcc ;;
  arm64) triple=aarch64-unknown-linux-gnu linker=aarch64-linux-gnu-gcc ;;
  *) fail "no architecture ${1:-}: amd64 or arm64" ;;
esac
command -v $linker >/dev/null || fail "$linker is missing: apt-get install gcc libc6-dev gcc-aarch64-linux-gnu libc6-dev-arm64-cross"
target=$(realpath -m "${CARGO_TARGET_DIR:-$root/target}") cargo_home=${CARGO_HOME:-$HOME/.cargo} upper=${triple//-/_}
cd "$root"
# A toolchain from elsewhere than rustup has its targets already, or says which is missing.
[ -d "$(rustc --print sysroot)/lib/rustlib/$triple" ] || rustup target add $triple >&2
same="--remap-path-prefix=$root=/ringfort --remap-path-prefix=$cargo_home=/cargo --remap-path-prefix=$target=/target"
# Cargo would take these instead of the flags below.
unset RUSTFLAGS CARGO_ENCODED_RUSTFLAGS
export "CC_$upper=$linker" "CARGO_TARGET_${upper^^}_LINKER=$linker" CARGO_TARGET_DIR=$target
export "CARGO_TARGET_${upper^^}_RUSTFLAGS=-C target-feature=+crt-static $same"
export "CFLAGS_$upper=-ffile-prefix-map=$cargo_home=/cargo -ffile-prefix-map=$target=/target"
export CARGO_PROFILE_RELEASE_STRIP=debuginfo
# Small requests gain from it, but it takes too long for `cargo build --release`: see docs/reference/performance.md.
export CARGO_PROFILE_RELEASE_LTO=fat
# Link-time optimisation runs at the level of the last crate, which is otherwise compiled for size.
level=profile.release.package.ringfort-cli.opt-level=3
cargo rustc --config $level --release --locked --target $triple -p ringfort-cli --bin ringfort -- -C link-arg=deploy/packages/resolver.c >&2
echo "$target/$triple/release/ringfort"
