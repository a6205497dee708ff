name: Packages

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/run.yml
    with:
      command: .ci/run
      timeout-minutes: 90

  package:
    needs: ci
    uses: ./.github/workflows/run.yml
    with:
      # Without its pinned glibc, `package` only warns, which no release may accept.
      command: |
        if ! grep -qFx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml; then
          echo "The tag is not the version in Cargo.toml; tag the release's commit as vX.Y.Z." >&2
          exit 1
        fi
        cargo xtask package | tee "$RUNNER_TEMP/package.log"
        grep '^The binary needs glibc' "$RUNNER_TEMP/package.log"
      timeout-minutes: 150
