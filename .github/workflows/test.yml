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
  quick:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - run: scripts/ci quick native
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: failures-quick
          path: build/ci/failures
          overwrite: true

  full:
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
      - run: scripts/ci full
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: failures-full
          path: build/ci/failures
          overwrite: true
