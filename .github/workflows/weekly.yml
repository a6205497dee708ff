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
        task: [test --full, test --properties, verify]
    uses: ./.github/workflows/run.yml
    with:
      command: cargo xtask ${{ matrix.task }}
      timeout-minutes: 120
