# Runs the default stages of ./test. nightly.yml calls this workflow for each of its stages.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:
  workflow_call:
    inputs:
      stage:
        description: The stage to run instead of the default stages
        type: string
        default: ""

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # ./test installs Debian's packages as root. Some tests trace processes and create namespaces,
    # and those that kill processes need an init process to reap them.
    container:
      image: python:3.11-bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          # The stage `install` clones this checkout, and `upgrade` builds an earlier commit.
          fetch-depth: 0
          persist-credentials: false
      - name: Let root use the checkout
        run: |
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
          git config --system --add safe.directory "$GITHUB_WORKSPACE/.git"
      - name: Install Java and system tools
        run: |
          apt-get update --quiet=2
          apt-get install --yes --quiet=2 --no-install-recommends openjdk-17-jdk-headless maven iproute2 systemd
      - uses: dtolnay/rust-toolchain@v1
        with:
          toolchain: "1.95"
          components: clippy, rustfmt
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - uses: actions/setup-go@v6
        if: inputs.stage == 'containers'
        with:
          go-version-file: tests/e2e/deploy/containers/go/go.mod
      # Some stages get their tools from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run ${STAGE:+"$STAGE"}
        env:
          STAGE: ${{ inputs.stage }}
      - name: Keep failed seeds and fault injection reports
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: failure-${{ inputs.stage || 'ci' }}-${{ github.run_attempt }}
          path: |
            .cache/failed-seeds
            .cache/jepsen
          include-hidden-files: true
          if-no-files-found: ignore
