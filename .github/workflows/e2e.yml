name: End-to-end

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  images:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - name: Build the image from a fresh clone
        run: docker build .
      - uses: ./.github/actions/setup
      - run: make test-images

  kind:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
        with:
          programs: kubernetes-helm
      - uses: helm/kind-action@v1
        with:
          install_only: true
      - run: make e2e
        env:
          RAFTKEEPER_E2E_PROVIDER: kind
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: e2e-diagnostics
          path: build/e2e
