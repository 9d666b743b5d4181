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
      - uses: actions/checkout@v4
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
      # This job does not use the setup action, because a release must not restore build caches.
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - uses: anchore/sbom-action/download-syft@v0
      - uses: azure/setup-helm@v4
      - run: |
          sudo apt-get update
          sudo apt-get install --yes buildah qemu-user-static skopeo
      - run: make release PYTHON=python REGISTRY="$REGISTRY"
        env:
          REGISTRY: ${{ steps.names.outputs.registry }}
      - name: Check the metadata and build the source distributions
        run: |
          pipx run twine check --strict dist/*.whl dist/*.tar.gz
          python -m pip wheel --no-deps --wheel-dir "$RUNNER_TEMP" dist/*.tar.gz
      - uses: actions/upload-artifact@v4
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
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version: ${{ matrix.python }}
      - uses: actions/download-artifact@v4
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
      - uses: actions/download-artifact@v4
        with:
          name: dist
          path: dist
      - uses: azure/setup-helm@v4
      - uses: sigstore/cosign-installer@v4.0.0
      # skopeo, helm and cosign all read Docker's credentials.
      - uses: docker/login-action@v3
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
      - uses: actions/download-artifact@v4
        with:
          name: dist
          path: dist
      - run: mkdir packages && cp dist/*.whl dist/*.tar.gz packages
      - uses: pypa/gh-action-pypi-publish@release/v1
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
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: dist
          path: dist
      - uses: sigstore/cosign-installer@v4.0.0
      - run: cosign sign-blob --yes --bundle dist/SHA256SUMS.sigstore.json dist/SHA256SUMS
      - uses: actions/attest-build-provenance@v3
        with:
          subject-checksums: dist/SHA256SUMS
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          awk -v title="## [${GITHUB_REF_NAME#v}]" '/^## / { inside = index($0, title) == 1; next } inside' CHANGELOG.md > notes.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "$GITHUB_REF_NAME" --notes-file notes.md dist/*
