name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

env:
  # Clippy's lints and rustdoc's JSON change between versions.
  RUSTUP_TOOLCHAIN: 1.95.0

jobs:
  test:
    # Not in a container, whose seccomp profile would deny io_uring.
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        half: [tests, checks]
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - uses: actions/cache@v4
        with:
          key: ${{ matrix.half }}-${{ env.RUSTUP_TOOLCHAIN }}-${{ hashFiles('Cargo.toml', 'Cargo.lock') }}
          path: |
            ~/.cargo/registry
            target/debug
      # The runner's disk is mounted with nobarrier, under which results doubt every sync.
      - run: sudo mount -o remount,barrier /
      # Tests that mount loop devices or create namespaces skip without root, and a skip fails.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run ${{ matrix.half }}
      # The cache keeps only the dependencies, and is saved without root.
      - run: sudo chown -R "$USER" target ~/.cargo && cargo clean --package ackmark

  features-and-miri:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: rustup toolchain install nightly --profile minimal --component miri,rust-src
      - run: make --keep-going check-features miri
