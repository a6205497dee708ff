name: Weekly

on:
  schedule:
    - cron: "23 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  weekly:
    strategy:
      fail-fast: false
      matrix:
        command:
          - cargo xtask test --full
          - PROPTEST_RNG_SEED=$GITHUB_RUN_ID cargo xtask test --properties
          - cargo xtask verify
    uses: ./.github/workflows/run.yml
    with:
      command: ${{ matrix.command }}
      timeout-minutes: 120
