#!/usr/bin/env bash
# Builds the static binary of a release or an image, and prints its path. Build the web console first.
#
#   build-static.sh amd64|arm64 [--train FILE | --profile FILE]
#
# --profile optimises with a recorded profile. --train records one first, which takes another build, a machine of that architecture,
# Python and the llvm-profdata of rustc's LLVM: rustup's, or LLVM_PROFDATA. RINGFORT_BENCH names an existing ringfort-bench.
# No two recordings are alike, so only a release's own profile reproduces its binary.
set -euo pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)
fail() { echo "release: $1" >&2; exit 1; }
case ${1:-} in
  amd64) triple=x86_64-unknown-linux-gnu linker=x86_64-linux-gnu-gcc ;;
  arm64) triple=aarch64-unknown-linux-gnu linker=aarch64-linux-gnu-gcc ;;
  *) fail "no architecture ${1:-}: amd64 or arm64" ;;
esac
case $#:${2:-} in
  1:) profile='' ;;
  3:--train) profile=$(realpath -m "$3") ;;
  3:--profile) profile=$(realpath -e "$3") || fail "$3 is missing: download the release's profile, or use --train" ;;
  *) fail "usage: build-static.sh amd64|arm64 [--train FILE | --profile FILE]" ;;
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
export "CFLAGS_$upper=-ffile-prefix-map=$cargo_home=/cargo -ffile-prefix-map=$target=/target"
export CARGO_PROFILE_RELEASE_STRIP=debuginfo
# Small requests gain from it, but it takes too long for `cargo build --release`: see docs/reference/performance.md.
export CARGO_PROFILE_RELEASE_LTO=fat
# Link-time optimisation runs at the level of the last crate, which is otherwise compiled for size.
level=profile.release.package.ringfort-cli.opt-level=3
binary=$target/$triple/release/ringfort

# build FLAGS-OF-ALL-CRATES [FLAG-OF-THE-LAST]...
# Builds may differ only in these flags: Cargo's settings change the symbols, by which a profile names functions.
build() {
  env "CARGO_TARGET_${upper^^}_RUSTFLAGS=-C target-feature=+crt-static $same $1" \
    cargo rustc --config $level --release --locked --target $triple -p ringfort-cli --bin ringfort \
    -- -C link-arg=deploy/packages/resolver.c "${@:2}" >&2
}

train() {
  [ "$(uname -m)" = "${triple%%-*}" ] || fail "--train runs the binary: use a machine of its architecture"
  local profdata=${LLVM_PROFDATA:-$(rustc --print sysroot)/lib/rustlib/$triple/bin/llvm-profdata} counts=$target/pgo-counts llvm
  [ -n "${LLVM_PROFDATA:-}" ] || [ -x "$profdata" ] || rustup component add llvm-tools
  llvm=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
  [[ $("$profdata" --version) = *"version $llvm."* ]] || fail "set LLVM_PROFDATA to the llvm-profdata of LLVM $llvm"
  [ -n "${RINGFORT_BENCH:-}" ] || cargo build --release --locked -p ringfort-bench
  # The counters are placed before link-time optimisation, so this build need not wait for it.
  build "-C profile-generate=$counts" -C opt-level=0 -C debug-assertions=off
  rm -rf "$counts"
  for server in ringfort coded-from-node sse; do
    LLVM_PROFILE_FILE=$counts/%m.profraw bench/compare --$server "$binary" --load "${RINGFORT_BENCH:-$target/release/ringfort-bench}" \
      --rounds 1 --seconds 2 --idle-seconds 1 --keys 2000
  done
  mkdir -p "$(dirname "$profile")"
  # Without --sparse, functions that never ran would be optimised for size: repairs, and the vector loops for other processors.
  "$profdata" merge --sparse --output "$profile" "$counts"/*.profraw
}

[ "${2:-}" != --train ] || train >&2
# The flags are split at blanks, and must not depend on where the caller keeps the file.
[ -z "$profile" ] || install -D -m 644 "$profile" "$target/pgo-used/ringfort.profdata"
# The last crate was recorded unoptimised, so its counts do not match. Requests spend no time in it.
build "${profile:+-C profile-use=$target/pgo-used/ringfort.profdata}" -C llvm-args=-no-pgo-warn-mismatch
echo "$binary"
