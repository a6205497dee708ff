# The environment of all workflows. The compiler is pinned here, because a new Clippy can reject old
# code, and a rust-toolchain.toml would make every user download this version.
name: Run a command

on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true
      timeout-minutes:
        type: number
        required: true

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.timeout-minutes }}
    container:
      # As root on Debian, the tests install their remaining programs.
      image: rust:1.95.0-bookworm
      # The tests create namespaces and mounts, and need an init process that reaps killed agents.
      options: --privileged --init --shm-size=2g
    env:
      CARGO_INCREMENTAL: "0"
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          cache: false
      - uses: actions/setup-node@v6
        with:
          node-version: 22
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Prepare the container
        run: |
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
          apt-get update
          apt-get install --yes --no-install-recommends iproute2 python3-venv
      - name: Run the command
        env:
          COMMAND: ${{ inputs.command }}
        run: bash -euo pipefail -c "$COMMAND"
      - uses: actions/upload-artifact@v7
        if: hashFiles('target/package/*.sha256') != ''
        with:
          name: packages
          path: target/package/
