# Installs missing build tools for run-server and run-tests. Rust comes from rustup, in the version that
# rust-toolchain.toml names.

# need_packages PACKAGE...: installs the Debian packages that are missing. Only root can; others are told the command.
need_packages() {
  local missing=() package
  for package in "$@"; do
    dpkg -s "$package" >/dev/null 2>&1 || missing+=("$package")
  done
  [ ${#missing[@]} -eq 0 ] && return 0
  if [ "$(id -u)" -ne 0 ]; then
    echo "These Debian packages are missing. Install them: sudo apt-get install ${missing[*]}"
    return 1
  fi
  apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}"
}

# unpack_package FOLDER PACKAGE: unpacks a Debian package without installing it, which would start its service.
unpack_package() {
  [ -e "$1/$2.unpacked" ] && return 0
  mkdir -p "$1"
  (cd "$1" && { apt-get download -qq "$2" || { apt-get update -qq && apt-get download -qq "$2"; }; } && dpkg -x "$2"_*.deb . && rm "$2"_*.deb && touch "$2.unpacked")
}

need_rust() {
  export PATH="$PATH:${CARGO_HOME:-$HOME/.cargo}/bin"
  command -v cc >/dev/null || need_packages gcc libc6-dev || return 1
  command -v cargo >/dev/null && return 0
  command -v curl >/dev/null || need_packages curl ca-certificates || return 1
  echo "Installing Rust with rustup into ${CARGO_HOME:-$HOME/.cargo}"
  curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh -s -- -y -q --no-modify-path --profile minimal --default-toolchain none
}
