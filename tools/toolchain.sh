# Installs missing build tools for run-server and run-tests. Rust comes from rustup, in the version that
# rust-toolchain.toml names. Node.js comes from nodejs.org, or from NODEJS_ORG_MIRROR.

# Older releases of macOS have only `shasum`.
if command -v sha256sum >/dev/null; then sha256=(sha256sum); else sha256=(shasum -a 256); fi

# has_package PACKAGE: whether this machine has what a Debian package provides, from any source.
has_package() {
  local PATH=$PATH:/usr/sbin:/sbin
  dpkg-query -W -f '${db:Status-Status}\n' "$1" | grep -qx installed && return 0
  case $1 in
    btrfs-progs) command -v mkfs.btrfs ;;
    ca-certificates) [ -s /etc/ssl/cert.pem ] || [ -s /etc/ssl/certs/ca-certificates.crt ] || [ -s /etc/pki/tls/cert.pem ] ;;
    e2fsprogs) command -v mkfs.ext4 ;;
    iproute2) command -v ip ;;
    maven) command -v mvn ;;
    nftables) command -v nft ;;
    procps) command -v pgrep ;;
    python3-venv) python3 -c 'import ensurepip, venv' ;;
    util-linux) command -v unshare ;;
    xfsprogs) command -v mkfs.xfs ;;
    *) command -v "$1" ;;
  esac
} >/dev/null 2>&1

# Debian's Python is too old, so it is not installed here.
need_python() {
  python3 -c 'import sys; sys.exit(sys.version_info < (3, 15))' 2>/dev/null && return 0
  echo "Install Python 3.15 or newer as the first python3 on your PATH, and run this again." >&2
  return 1
}

# need_environment FOLDER REQUIREMENTS: a Python environment, made once, and again when the pins or Python change.
need_environment() {
  local key
  need_python || return 1
  key=$(python3 --version && cat "$2") || return 1
  [ "$key" != "$(cat "$1/.made-from" 2>/dev/null)" ] || return 0
  python3 -m venv --clear "$1" && "$1/bin/pip" install --quiet --disable-pip-version-check -r "$2" && echo "$key" >"$1/.made-from"
}

# need_packages PACKAGE...: installs those that are missing. That needs root and apt-get; others are told what to install.
need_packages() {
  local missing=() package
  for package in "$@"; do
    has_package "$package" || missing+=("$package")
  done
  [ ${#missing[@]} -eq 0 ] && return 0
  if ! command -v apt-get >/dev/null; then
    echo "Install these with your package manager (the names are Debian's), and run this again: ${missing[*]}"
    return 1
  fi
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

# need_vault FOLDER: Debian has no Vault, so it comes from conda-forge. Without it, its tests are skipped.
need_vault() {
  command -v vault >/dev/null && return 0
  if command -v micromamba >/dev/null; then
    micromamba create -q -y -p "$1" -c conda-forge vault=2.0.1
  else
    echo "Install vault or micromamba to run the tests with Vault."
  fi
}

# need_helm FOLDER: also from conda-forge. Without it, the tests render the chart themselves, and skip Helm's own checks.
need_helm() {
  command -v helm >/dev/null && return 0
  if command -v micromamba >/dev/null; then
    micromamba create -q -y -p "$1" -c conda-forge kubernetes-helm=4.2.0
  else
    echo "Install helm or micromamba to check the chart with Helm."
  fi
}

# need_api_server FOLDER: Kubernetes' API server and its database, which validate the chart. Without them, that test is skipped.
need_api_server() {
  command -v kube-apiserver >/dev/null && return 0
  if command -v micromamba >/dev/null; then
    micromamba create -q -y -p "$1" -c conda-forge kubernetes-server=1.34.3 etcd=3.4.16
  else
    echo "Install kube-apiserver and etcd, or micromamba, to check the chart with an API server."
  fi
}

# need_directories: OpenLDAP, 389 Directory Server, and Samba as Active Directory. They work only when installed, so Debian is told to
# start no service meanwhile. Without them, their tests are skipped.
need_directories() (
  local policy=/usr/sbin/policy-rc.d service new=()
  if [ "$(id -u)" -ne 0 ] || ! command -v apt-get >/dev/null; then
    echo "Run this as root on Debian to install slapd, ldap-utils, 389-ds-base and samba-ad-dc for the tests with directories."
    return 0
  fi
  if [ ! -e "$policy" ]; then
    trap 'rm "$policy"' EXIT
    printf '#!/bin/sh\nexit 101\n' >"$policy" && chmod +x "$policy"
  fi
  for service in slapd smbd nmbd samba-ad-dc winbind; do [ -e "/etc/init.d/$service" ] || new+=("$service"); done
  need_packages slapd ldap-utils 389-ds-base samba-ad-dc samba-ad-provision || return 1
  # The new services must not start at the next boot either.
  for service in "${new[@]}"; do [ ! -e "/etc/init.d/$service" ] || update-rc.d "$service" disable || return 1; done
)

# need_cargo_deny FOLDER: from conda-forge, or else compiled from crates.io.
need_cargo_deny() {
  local version=0.19.0
  command -v cargo-deny >/dev/null && return 0
  if command -v micromamba >/dev/null; then
    micromamba create -q -y -p "$1" -c conda-forge "cargo-deny=$version"
  else
    cargo install --locked --root "$1" "cargo-deny@$version"
  fi
}

# need_proxies FOLDER: the proxies of the examples in deploy/, from conda-forge, whose packages start no service.
need_proxies() {
  [ -x "$1/bin/traefik" ] && return 0
  if command -v micromamba >/dev/null; then
    micromamba create -q -y -p "$1" -c conda-forge nginx=1.31.1 caddy=2.11.2 traefik=3.7.1
  else
    echo "Install micromamba, or set RINGFORT_PROXIES to a folder with nginx, caddy and traefik, to test their examples."
  fi
}

# need_peers FOLDER: the stores that the tests import from, also from conda-forge. Without them, those tests are skipped.
need_peers() {
  [ -x "$1/bin/minio" ] && return 0
  if command -v micromamba >/dev/null; then
    micromamba create -q -y -p "$1" -c conda-forge minio-server=2025.01.20 minio-client=2025.08.13 garage=2.2.0 seaweedfs=4.18
  else
    echo "Install micromamba, or set RINGFORT_PEERS to a folder with minio, mc, garage and weed, to test imports from them."
  fi
}

# need_older_minios FOLDER: earlier releases of MinIO, whose volumes the tests take over. They go beside the peers, as minio-DATE.
need_older_minios() {
  local release
  command -v micromamba >/dev/null || return 0
  for release in 2023.08.23 2024.02.06 2024.12.18; do
    [ -x "$1/bin/minio-$release" ] && continue
    micromamba create -q -y -p "$1-$release" -c conda-forge "minio-server=$release" || return 1
    ln -sf "$1-$release/bin/minio" "$1/bin/minio-$release"
  done
}

# need_keycloak FOLDER: from Maven Central, prepared for a database in memory. It goes beside the peers, as keycloak.
need_keycloak() {
  local version=26.7.3 home=$1-keycloak
  [ -x "$1/bin/keycloak" ] && return 0
  if command -v mvn >/dev/null; then
    mkdir -p "$1/bin" "$home" &&
      mvn -q -B org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy "-DoutputDirectory=$home" \
        "-Dartifact=org.keycloak:keycloak-quarkus-dist:$version:tar.gz" &&
      tar -xzf "$home/keycloak-quarkus-dist-$version.tar.gz" -C "$home" --strip-components=1 &&
      rm "$home/keycloak-quarkus-dist-$version.tar.gz" &&
      "$home/bin/kc.sh" build --db=dev-mem &&
      ln -sf "$home/bin/kc.sh" "$1/bin/keycloak"
  else
    echo "Install Maven 3.10 and Java 25 to run the tests with Keycloak."
  fi
}

# need_applications FOLDER: the programs of the guide's recipes. Without them, their tests are skipped.
need_applications() {
  [ -x "$1/usr/bin/pgbackrest" ] && return 0
  if command -v micromamba >/dev/null && command -v apt-get >/dev/null; then
    micromamba create -q -y -p "$1" -c conda-forge duckdb-{cli,extension-httpfs}=1.5.1 gitea=1.25.5 mlflow-skinny=3.10.1 boto3=1.43.107 \
      postgresql=15.18 rclone=1.73.3 restic=0.18.1 && unpack_package "$1" docker-registry && unpack_package "$1" pgbackrest
  else
    echo "On Debian, install micromamba to test the recipes for applications."
  fi
}

# need_brokers FOLDER: NATS and RabbitMQ from Debian, and Kafka from Maven Central. They are unpacked, so no service starts.
# Without them, their tests are skipped.
need_brokers() {
  local package
  if command -v apt-get >/dev/null; then
    for package in nats-server rabbitmq-server erlang-{asn1,base,crypto,eldap,inets,mnesia,os-mon,public-key} \
      erlang-{runtime-tools,ssl,syntax-tools,tools,xmerl}; do
      unpack_package "$1" "$package" || return 1
    done
  fi
  [ -d "$1/kafka" ] && return 0
  if command -v mvn >/dev/null; then
    mvn -q -B -f compat-tests/harness/kafka-pom.xml validate dependency:copy-dependencies "-DoutputDirectory=$1/kafka.part" &&
      mv "$1/kafka.part" "$1/kafka"
  else
    echo "Install Maven 3.10 and Java 25 to run the tests with Kafka."
  fi
}

need_rust() {
  # Huge pages for the compiler's allocator, which save page faults.
  export MALLOC_CONF=${MALLOC_CONF-thp:always,metadata_thp:always}
  export PATH="$PATH:${CARGO_HOME:-$HOME/.cargo}/bin"
  command -v cc >/dev/null || need_packages gcc libc6-dev || return 1
  command -v cargo >/dev/null && return 0
  command -v curl >/dev/null || need_packages curl ca-certificates || return 1
  echo "Installing Rust with rustup into ${CARGO_HOME:-$HOME/.cargo}"
  curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh -s -- -y -q --no-modify-path --profile minimal --default-toolchain none
}

# Whether npm is there, and Node.js 26 or newer.
has_node() {
  command -v npm >/dev/null && node -e 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)' 2>/dev/null
}

need_node() {
  has_node && return 0
  local version=v26.15.1 cache=${XDG_CACHE_HOME:-$HOME/.cache}/ringfort name
  name=node-$version-$(uname -s | tr '[:upper:]' '[:lower:]')-$(uname -m | sed 's/x86_64/x64/; s/aarch64/arm64/')
  if [ ! -d "$cache/$name" ]; then
    command -v curl >/dev/null || need_packages curl ca-certificates || return 1
    echo "Installing Node.js into $cache/$name"
    download_node "${NODEJS_ORG_MIRROR:-https://nodejs.org/dist}/$version" "$name" "$cache" || true
  fi
  export PATH="$cache/$name/bin:$PATH"
  has_node && return 0
  echo "Cannot install Node.js. Install version 26 with npm, or set NODEJS_ORG_MIRROR." >&2
  return 1
}

# download_node URL NAME FOLDER: FOLDER/NAME appears only once it is verified and complete.
download_node() (
  mkdir -p "$3" && draft=$(mktemp -d "$3/download.XXXXXX") || exit 1
  trap 'rm -rf "$draft"' EXIT
  cd "$draft" &&
    curl --proto-redir '=https' --connect-timeout 15 --speed-time 60 --fail-early -sSfL -O "$1/SHASUMS256.txt" -O "$1/$2.tar.gz" &&
    grep " $2.tar.gz$" SHASUMS256.txt | "${sha256[@]}" -c - >/dev/null &&
    tar -xzf "$2.tar.gz" --no-same-owner && mv -T "$2" "$3/$2"
)
