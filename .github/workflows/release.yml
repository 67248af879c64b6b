# Pushing the tag vVERSION publishes the files of `make release`, and the image in the repository's registry.
name: release

on:
  push:
    tags: ["v*"]

permissions: {}

jobs:
  test:
    uses: ./.github/workflows/test.yml
    permissions:
      contents: read

  nightly:
    uses: ./.github/workflows/nightly.yml
    permissions:
      contents: read

  build:
    strategy:
      matrix:
        include:
          - {architecture: amd64, runner: ubuntu-24.04}
          - {architecture: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag is the version
        run: grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" pyproject.toml
      - uses: ./.github/actions/toolchains
      - run: scripts/ci release
      - uses: actions/upload-artifact@v6
        with:
          name: files-${{ matrix.architecture }}
          path: dist
      - name: Build the image, and check that it serves
        run: |
          make --assume-old=tarball image
          docker run --detach --name member pyetcd
          docker exec member etcdctl --dial-timeout=60s --command-timeout=60s put greeting hello
          docker save --output image.tar pyetcd
      - uses: actions/upload-artifact@v6
        with:
          name: image-${{ matrix.architecture }}
          path: image.tar

  publish:
    needs: [test, nightly, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/download-artifact@v7
      - name: Push the image with the tags that `make image` gave it
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}
          version=${GITHUB_REF_NAME#v}
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for architecture in amd64 arm64; do
            docker load --input "image-$architecture/image.tar"
            docker tag pyetcd "$image:$version-$architecture"
            docker push "$image:$version-$architecture"
          done
          for tag in $(docker image ls pyetcd --format '{{.Tag}}'); do
            docker buildx imagetools create --tag "$image:$tag" "$image:$version"-{amd64,arm64}
          done
      - name: Publish the files
        run: |
          mkdir dist
          for folder in files-*; do
            (cd "$folder" && sha256sum --check SHA256SUMS)
            cp "$folder"/pyetcd* dist  # both have the chart
          done
          cd dist
          sha256sum pyetcd* >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag \
            --notes "Before you upgrade, read CHANGELOG.md." ./*
