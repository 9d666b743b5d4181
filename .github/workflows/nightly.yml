name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  suite:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: simulation
            target: sim SEEDS=30000
          - name: fuzzing
            target: fuzz FUZZ_SECONDS=300
          - name: compatibility
            target: compat
          - name: coverage
            target: coverage
            programs: cargo-llvm-cov rclone
          - name: audit
            target: audit
            programs: cargo-deny
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
        with:
          programs: ${{ matrix.programs }}
      - run: make ${{ matrix.target }}
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.name }}
          path: |
            build/fuzz
            build/coverage
          if-no-files-found: ignore
