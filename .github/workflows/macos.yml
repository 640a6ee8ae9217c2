# Checks that a developer's Mac can build and run a server. The other tests need Linux.
name: macOS

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  server:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: ./run-server --help
      - name: Store an object, and read it back
        shell: bash
        env:
          RINGFORT_ACCESS_KEY: example
          RINGFORT_SECRET_KEY: example-secret
          AWS_ACCESS_KEY_ID: example
          AWS_SECRET_ACCESS_KEY: example-secret
          AWS_DEFAULT_REGION: us-east-1
          AWS_ENDPOINT_URL: http://127.0.0.1:9000
        run: |
          ./run-server --bucket photos &
          curl -fsS --retry 120 --retry-delay 1 --retry-all-errors http://127.0.0.1:9001/health/ready
          aws s3 cp target/local/ringfort s3://photos/large
          aws s3 cp s3://photos/large - | cmp - target/local/ringfort
          kill $! && wait $!
