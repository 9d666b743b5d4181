# Builds and tests the release artifacts. For a tag, it also signs and publishes them.
# See docs/internals/releasing.md.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    outputs:
      registry: ${{ steps.names.outputs.registry }}
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
      - name: Check the tag and the changelog
        if: github.ref_type == 'tag'
        run: |
          version=$(sed -n 's/^appVersion: //p' charts/raftkeeper-operator/Chart.yaml)
          [ "$GITHUB_REF_NAME" = "v$version" ] || { echo "::error::the tag is $GITHUB_REF_NAME, but the version is $version"; exit 1; }
          grep -qF "## [$version]" CHANGELOG.md || { echo "::error::CHANGELOG.md has no section for $version"; exit 1; }
      - id: names
        run: echo "registry=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}" >> "$GITHUB_OUTPUT"
      - uses: ./.github/actions/stages
        with:
          stages: release release-images
          cache: "false" # a release must not restore build caches
        env:
          REGISTRY: ${{ steps.names.outputs.registry }}
      - name: Check the metadata and build the source distributions
        run: |
          pipx run twine check --strict dist/*.whl dist/*.tar.gz
          .venv/bin/python -m pip wheel --no-deps --wheel-dir "$RUNNER_TEMP" dist/*.tar.gz
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: dist
          path: dist
          compression-level: 0

  test:
    needs: build
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        python: ["3.11", "3.12", "3.13", "3.14"]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
      - uses: actions/setup-python@a26af69be951a213d495a4c3e4e4022e16d87065 # v5.6.0
        with:
          python-version: ${{ matrix.python }}
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          name: dist
          path: dist
      - run: tests/wheel/run python dist
      - name: Test the node's image
        if: matrix.python == '3.11'
        run: |
          sudo apt-get update
          sudo apt-get install --yes podman
          image=$(podman pull --quiet "oci-archive:$(echo dist/raftkeeper-[0-9]*[0-9].oci.tar)")
          podman run --detach --name node --read-only "$image"
          timeout 60 sh -c 'until podman exec node raftkeeper create /greeting hello; do sleep 1; done'

  registry:
    if: github.ref_type == 'tag'
    needs: [build, test]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: release
    permissions:
      id-token: write # keyless signing
      packages: write
    env:
      REGISTRY: ${{ needs.build.outputs.registry }}
    steps:
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          name: dist
          path: dist
      - uses: azure/setup-helm@1a275c3b69536ee54be43f2070a358922e12c8d4 # v4.3.1
      - uses: sigstore/cosign-installer@faadad0cce49287aee09b3a48701e75088a2c6ad # v4.0.0
      # skopeo, helm and cosign all read Docker's credentials.
      - uses: docker/login-action@c94ce9fb468520275223c153574b00df6fe4bcc9 # v3.7.0
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Push and sign the images
        shell: bash
        run: |
          for archive in dist/*.oci.tar; do
            image=$(tar -xOf "$archive" index.json | jq -r '.manifests[0].annotations["org.opencontainers.image.ref.name"]')
            skopeo copy --all --preserve-digests --digestfile digest "oci-archive:$archive" "docker://$image"
            cosign sign --yes --recursive "${image%:*}@$(cat digest)"
          done
      - name: Push and sign the charts
        shell: bash
        run: |
          for chart in dist/*.tgz; do
            helm push "$chart" "oci://$REGISTRY/charts" 2>&1 | tee pushed
            cosign sign --yes "$(sed -n 's/^Pushed: \(.*\):.*/\1/p' pushed)@$(sed -n 's/^Digest: //p' pushed)"
          done

  pypi:
    needs: registry
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: release
    permissions:
      id-token: write # trusted publishing and attestations
    steps:
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          name: dist
          path: dist
      - run: mkdir packages && cp dist/*.whl dist/*.tar.gz packages
      - uses: pypa/gh-action-pypi-publish@dc37677b2e1c63e2034f94d8a5b11f265b73ba33 # v1.14.2
        with:
          packages-dir: packages
          skip-existing: true # so that the job can be run again after a partial upload

  # Last, so that the release page never announces packages that do not exist.
  github:
    needs: pypi
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: release
    permissions:
      attestations: write
      contents: write
      id-token: write
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          name: dist
          path: dist
      - uses: sigstore/cosign-installer@faadad0cce49287aee09b3a48701e75088a2c6ad # v4.0.0
      - run: cosign sign-blob --yes --bundle dist/SHA256SUMS.sigstore.json dist/SHA256SUMS
      - uses: actions/attest-build-provenance@96278af6caaf10aea03fd8d33a09a777ca52d62f # v3.2.0
        with:
          subject-checksums: dist/SHA256SUMS
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          awk -v title="## [${GITHUB_REF_NAME#v}]" '/^## / { inside = index($0, title) == 1; next } inside' CHANGELOG.md > notes.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "$GITHUB_REF_NAME" --notes-file notes.md dist/*
