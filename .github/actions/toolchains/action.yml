name: toolchains
description: Installs Python, Rust, GCC and micromamba, because the runner's own are too old or missing.

runs:
  using: composite
  steps:
    - uses: actions/setup-python@v6
      with:
        python-version-file: .python-version
    - uses: mamba-org/setup-micromamba@v3
    - name: Install Rust
      shell: bash
      run: |
        rustup toolchain install 1.100 --profile minimal --component clippy,rustfmt --target aarch64-apple-darwin
        rustup default 1.100
    - name: Install GCC, with the runner's headers and libraries
      shell: bash
      run: |
        gcc=$RUNNER_TEMP/gcc
        micromamba create --quiet --yes --prefix "$gcc" -c conda-forge gcc=16
        multiarch=$(/usr/bin/gcc -print-multiarch)
        mkdir "$gcc/front"
        for name in cc gcc; do
          printf '#!/bin/sh\nexec %s --sysroot=/ -idirafter %s -B%s "$@"\n' \
            "$gcc/bin/gcc" "/usr/include/$multiarch" "/usr/lib/$multiarch" >"$gcc/front/$name"
          chmod +x "$gcc/front/$name"
        done
        echo "$gcc/front" >>"$GITHUB_PATH"
