# shellcheck shell=bash
# Keeps compiled dependencies outside the clone, so that a new clone does not compile them again. Cargo checks each one before it
# uses it. Our own crates are never cached: Cargo tells their versions apart only by modification times.

build_cache=${RINGFORT_BUILD_CACHE-${XDG_CACHE_HOME:-$HOME/.cache}/ringfort}

# restore_dependencies FOLDER: fills a profile's output folder, unless it exists.
restore_dependencies() {
  [ -n "$build_cache" ] && [ -r "$build_cache/dependencies.tar" ] && [ ! -e "$1" ] || return 0
  echo "Reusing the compiled dependencies in $build_cache"
  mkdir -p "$1"
  tar -xf "$build_cache/dependencies.tar" -C "$1" || rm -rf "$1"
}

# save_dependencies FOLDER: replaces the cache if it was built from other manifests.
save_dependencies() {
  local key draft=$build_cache/dependencies.$$
  key=$(cat Cargo.lock Cargo.toml .cargo/config.toml rust-toolchain.toml | sha256sum)
  [ -n "$build_cache" ] && [ "$key" != "$(cat "$build_cache/key" 2>/dev/null)" ] || return 0
  if mkdir -p "$build_cache" && (cd "$1" && tar -c --format=posix --exclude='*ringfort*' .fingerprint build deps/lib*) >"$draft"; then
    mv "$draft" "$build_cache/dependencies.tar"
    echo "$key" >"$build_cache/key"
  else
    rm -f "$draft"
    echo "Cannot cache the dependencies in $build_cache. Set RINGFORT_BUILD_CACHE to another folder, or to nothing."
  fi
}
