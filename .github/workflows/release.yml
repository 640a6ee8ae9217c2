# Tests, builds and publishes a tag such as v0.4.0, for amd64 and arm64. CONTRIBUTING.md says what the repository needs.
# Only the jobs that publish may write, and they compile nothing.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  # deploy/release.sh checks this too, but only after the long builds.
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Compare the tag with Cargo.toml
        run: |
          grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml ||
            { echo "::error::Cargo.toml has another version than the tag $GITHUB_REF_NAME"; exit 1; }

  test:
    needs: version
    uses: ./.github/workflows/tests.yml

  compile:
    needs: version
    strategy:
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 360
    container: python:3.15-bookworm
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: .ci/prepare release
      - name: Build the binary, and run it
        shell: bash
        env:
          ARCH: ${{ matrix.arch }}
        run: |
          . tools/toolchain.sh
          . tools/console.sh
          build_console
          SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
          export SOURCE_DATE_EPOCH
          install -D "$(deploy/packages/build-static.sh "$ARCH" --train target/built/profile)" target/built/ringfort
          deploy/packages/glibc-source.sh "$ARCH" >target/built/glibc
          target/built/ringfort server --data target/trial --bucket photos &
          curl -fsS --retry 60 --retry-delay 1 --retry-all-errors http://127.0.0.1:9001/health/ready
          kill $! && wait $!
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: ${{ matrix.arch }}
          path: target/built
          if-no-files-found: error

  build:
    needs: compile
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container: python:3.15-bookworm
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: .ci/prepare release
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: a??64
          path: target/built
      - run: deploy/release.sh "${GITHUB_REF_NAME#v}" --built target/built --image "ghcr.io/${GITHUB_REPOSITORY,,}" --output target/published
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: release
          path: target/published
          if-no-files-found: error
          compression-level: 0

  publish:
    needs: [test, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
          path: target/published
      - run: deploy/publish.sh "${GITHUB_REF_NAME#v}" "$GITHUB_REPOSITORY" target/published
        env:
          GH_TOKEN: ${{ github.token }}

  # The site describes the latest release, so a tag such as v1.0.0-rc.1 leaves it alone.
  site:
    needs: publish
    if: ${{ !contains(github.ref_name, '-') }}
    permissions:
      contents: read
      pages: write
      id-token: write
    uses: ./.github/workflows/site.yml
