name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  stages:
    name: ${{ matrix.stages }}
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        stages:
          - sim
          - explore
          - operator-model
          - operator-model-new
          - faults-full
          - soak
          - fuzz
          - compat
          - upgrade
          - clickhouse
          - e2e-dns
          - e2e-setup
          - e2e-applications
          - e2e-clients
          - e2e-upgrades
          - e2e-data
          - e2e-nodes
          - e2e-outages
          - coverage
          - audit
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: ./.github/actions/stages
        with:
          stages: ${{ matrix.stages }}
