name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        include:
          - {arch: x86_64, runner: ubuntu-latest}
          - {arch: aarch64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    # A program linked on Debian 12 runs on RHEL 9's glibc; `make dist` checks that.
    container: rust:1-bookworm
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make check-features dist
        env:
          # A static glibc can crash when it resolves a host name.
          STATIC: never
      - name: Check that the tag names the package's version
        run: test -f "target/dist/ackmark-${GITHUB_REF_NAME#v}-${{ matrix.arch }}-linux.tar.gz"
      - name: Run the default workload
        run: target/release/ackmark run --no-floors --out target/results
      - uses: actions/upload-artifact@v4
        with:
          name: dist-${{ matrix.arch }}
          path: target/dist
          if-no-files-found: error

  publish:
    needs: build
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          pattern: dist-*
          merge-multiple: true
          path: dist
      - name: Run the unpacked program
        run: |
          tar -xzf dist/*-x86_64-linux.tar.gz --strip-components=1
          bin/ackmark --version
      - name: Resolve a host name with glibc 2.34
        run: |
          docker run --rm --network none --volume "$PWD/bin:/opt/bin:ro" rockylinux:9 \
            /opt/bin/ackmark brokers --bootstrap localhost:9 2>&1 | tee resolved.log
          grep -qi 'connection refused' resolved.log
      - name: Attach the archives to the tag's release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          gh release view "$GITHUB_REF_NAME" >/dev/null 2>&1 ||
            gh release create "$GITHUB_REF_NAME" --verify-tag --notes "See CHANGELOG.md."
          gh release upload "$GITHUB_REF_NAME" dist/* --clobber
