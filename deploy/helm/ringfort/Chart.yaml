apiVersion: v2
name: ringfort
description: S3-compatible, replicated object store
type: application
# deploy/release.sh sets both to the release.
version: 0.7.0
appVersion: "0.7.0"
