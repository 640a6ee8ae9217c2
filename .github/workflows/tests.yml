# Runs .ci/run on every change. The other workflows call this one, with or without a part of ./run-tests full.
name: Tests

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      part:
        description: A part of ./run-tests full
        type: string
        default: ""

permissions:
  contents: read

jobs:
  test:
    name: ${{ inputs.part || 'run-tests' }}
    runs-on: ubuntu-24.04
    # Later than the deadlines of ./run-tests, 240 and 80, at which it names the step that hangs and prints its log.
    timeout-minutes: ${{ inputs.part && 270 || 120 }}
    container:
      # Debian, whose packages the tests install, with Git and the Python of .python-version.
      image: python:3.15-bookworm
      # The fault tests need namespaces, mounts and loop devices.
      options: --privileged --init --shm-size 1g --volume /dev:/dev
      # A runner promises only 14 GB of disk. .ci/prepare empties these folders to make room.
      volumes:
        - /usr/local/lib/android:/unused-on-runner/android
        - /usr/share/dotnet:/unused-on-runner/dotnet
    env:
      CARGO_INCREMENTAL: "0"
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          # The tests of upgrades build earlier releases from their commits.
          fetch-depth: 0
          persist-credentials: false
      - run: .ci/prepare tests
      - uses: actions/setup-go@4a3601121dd01d1626a1e23e37211e3254c1c06c # v6.4.0
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-java@be666c2fcd27ec809703dec50e508c2fdc7f6654 # v5.2.0
        with:
          distribution: temurin
          java-version: "25"
      - name: Install Maven 3.10 with Debian's older one
        if: inputs.part
        shell: bash
        env:
          VERSION: 3.10.3
        run: |
          . tools/toolchain.sh
          need_packages maven
          mvn -q -B org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy "-Dartifact=org.apache.maven:apache-maven:$VERSION:tar.gz:bin" "-DoutputDirectory=$RUNNER_TEMP"
          tar -xzf "$RUNNER_TEMP/apache-maven-$VERSION-bin.tar.gz" -C "$RUNNER_TEMP"
          echo "$RUNNER_TEMP/apache-maven-$VERSION/bin" >>"$GITHUB_PATH"
      # For Vault, other S3 stores and cargo-deny.
      - if: inputs.part
        uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      # The tests of upgrades would otherwise build the last release each time.
      - if: ${{ !inputs.part }}
        uses: actions/cache@0057852bfaa89a56745cba8c7296529d2fc39830 # v4.3.0
        with:
          path: target/releases/*/checked/ringfort
          key: releases-${{ hashFiles('.ci/run') }}
      - name: ./run-tests, and the rest of ./run-tests ci
        if: ${{ !inputs.part }}
        run: .ci/run
      - if: inputs.part
        run: ./run-tests full "$PART"
        env:
          PART: ${{ inputs.part }}
      - if: always()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: test-reports-${{ inputs.part || 'default' }}
          path: target/test-reports
          retention-days: 14
          overwrite: true
