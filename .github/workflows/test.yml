# Lint and tests on each push. The release calls this too, and publishes only if it passes.
name: test

on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  change:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    env:
      CHROMIUM: google-chrome
      WAIVE: root
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: bench/go/go.mod
          cache-dependency-path: "**/go.sum"
      - uses: ./.github/actions/toolchains
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - run: scripts/ci change
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: failures
          path: build/ci/failures
          overwrite: true
