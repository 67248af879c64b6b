# Runs each part of the nightly stage on a machine of its own. The release calls this too.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        run: echo "parts=$(scripts/ci --list nightly | jq --raw-input --compact-output 'split(" ")')" >>"$GITHUB_OUTPUT"

  part:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    env:
      CHROMIUM: google-chrome
      PART: ${{ matrix.part }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: bench/go/go.mod
          cache: false # root's files could not be saved
      - uses: ./.github/actions/toolchains
      - if: matrix.part == 'clients'
        uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - if: matrix.part == 'clients'
        uses: actions/setup-node@v6
        with:
          node-version: 26
      - name: Run the part as root, which containers need
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" scripts/ci "$PART"
      - if: failure()
        run: sudo chmod -R a+rX build # etcd's tests leave folders that only root may read
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: failures-${{ matrix.part }}
          path: |
            build/ci/failures
            build/suites
          overwrite: true
