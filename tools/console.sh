# shellcheck shell=bash disable=SC2154
# Builds the web console's bundle, which the binary embeds. Needs tools/toolchain.sh.

console_folder=$(cd "$(dirname "${BASH_SOURCE[0]}")/../admin/console" && pwd)

# in_console ARGUMENTS...: runs npm there.
in_console() { (cd "$console_folder" && npm "$@"); }

# Installs the packages of package-lock.json, unless they are there.
need_console_packages() {
  local key stamp=$console_folder/node_modules/.installed
  need_node || return 1
  key=$(cat "$console_folder"/package{,-lock}.json | "${sha256[@]}")
  [ "$key" != "$(cat "$stamp" 2>/dev/null)" ] || return 0
  in_console ci --include=dev --ignore-scripts --no-audit --no-fund && echo "$key" >"$stamp"
}

# A digest of the sources and the bundle. Contents count, not times: a needless new bundle would make Cargo compile again.
console_digest() {
  (cd "$console_folder" && find . -name node_modules -prune -o -type f ! -name schema.d.ts -print0 | LC_ALL=C sort -z | xargs -0 "${sha256[@]}" | "${sha256[@]}")
}

# Builds admin/console/dist, unless it is up to date.
build_console() {
  local stamp=$console_folder/node_modules/.built
  [ "$(console_digest)" != "$(cat "$stamp" 2>/dev/null)" ] || return 0
  need_console_packages && NODE_ENV=production in_console run build && console_digest >"$stamp"
}
