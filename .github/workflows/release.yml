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
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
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
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: dist
          path: dist
          compression-level: 0

  test:
    needs: build
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        python: ["3.14", "3.15"]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
        with:
          python-version: ${{ matrix.python }}
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: dist
          path: dist
      - run: tests/wheel/run python dist
      - name: Test the node's image
        if: matrix.python == '3.14'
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
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: dist
          path: dist
      - uses: azure/setup-helm@9bc31f4ebc9c6b171d7bfbaa5d006ae7abdb4310 # v5.0.1
      - uses: sigstore/cosign-installer@faadad0cce49287aee09b3a48701e75088a2c6ad # v4.0.0
      # skopeo, helm and cosign all read Docker's credentials.
      - uses: docker/login-action@4907a6ddec9925e35a0a9e82d7399ccc52663121 # v4.1.0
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
    strategy:
      fail-fast: false
      matrix:
        package: [raftkeeper, raftkeeper-operator]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    # PyPI allows only one pending publisher for each repository, workflow and environment.
    environment: pypi-${{ matrix.package }}
    permissions:
      id-token: write # trusted publishing and attestations
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: dist
          path: dist
      - name: Select the package's files
        env:
          PACKAGE: ${{ matrix.package }}
        run: mkdir packages && cp "dist/${PACKAGE//-/_}"-[0-9]*.{whl,tar.gz} packages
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
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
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
