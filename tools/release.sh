#!/usr/bin/env bash
# Builds the release artifacts in dist. `make release` sets the variables and runs it.
# The arguments select steps, each of which uses the output of the earlier ones.
# See docs/internals/releasing.md.
set -euo pipefail
shopt -s nullglob
cd "$(dirname "$0")/.."

: "${VERSION:?}" "${REGISTRY:?}" "${ARCHES:?}" "${WHEELS_PYTHON:?}" "${HELM:?}"
BASE=${BASE:-$(sed -n 's/^FROM //p' images/base/Dockerfile)}
WORK=$PWD/build/release
declare -A MACHINES=([amd64]=x86_64 [arm64]=aarch64)
# The image name for each Dockerfile target. An archive is named after its image.
declare -A IMAGES=(
  [node]=raftkeeper:$VERSION
  [zookeeper]=raftkeeper:$VERSION-zookeeper
  [bitnami-zookeeper]=raftkeeper:$VERSION-bitnami
  [operator]=raftkeeper-operator:$VERSION
)
declare -A PROGRAMS=([packages]=cargo [manifests]=$HELM [images]=buildah [sbom]="skopeo syft" [checksums]=sha256sum)
export PIP_QUIET=1 PIP_DISABLE_PIP_VERSION_CHECK=1

fail() { echo "release: $*" >&2; exit 1; }
archive_of() { echo "dist/${1/:/-}.oci.tar"; }

build_packages() {
  local arch target
  rm -rf dist
  python node/build_backend/console_assets.py
  # zig links against glibc 2.17 for any architecture, without a container or an emulator.
  python -m pip install --require-hashes --upgrade -r requirements/linker.txt --target "$WORK/zig"
  for arch in $ARCHES; do
    target=${MACHINES[$arch]}-unknown-linux-gnu
    [ -d "$(rustc --print target-libdir --target "$target")" ] || rustup target add "$target"
    (cd node && PATH=$WORK/zig/ziglang:$PATH maturin build --release --locked --strip --zig \
      --target "$target" --compatibility manylinux2014 --out ../dist)
  done
  (cd node && maturin sdist --out ../dist)
  (cd operator && hatchling build --directory ../dist)
}

# Writes the charts and install.yaml, with the image names in REGISTRY.
build_manifests() {
  local rename="s#localhost/raftkeeper#$REGISTRY/raftkeeper#"
  rm -rf "$WORK/charts"
  cp -RL charts "$WORK/charts"
  sed -i -E "/^ *(repository|nodeImage):/$rename" "$WORK/charts/raftkeeper-operator/values.yaml"
  "$HELM" package --destination dist "$WORK"/charts/*
  sed -E "/^ *(image|value):/$rename" install.yaml >dist/install.yaml
}

# Fills dist/wheels and completes build/kerberos, which the Dockerfile installs from, for all architectures.
collect_wheels() {
  local arch minor platforms
  rm -rf dist/wheels
  for arch in $ARCHES; do
    # pip does not infer the older glibc versions. Debian 13 has 2.41.
    platforms=("--platform=manylinux2014_${MACHINES[$arch]}")
    for minor in {17..41}; do platforms+=("--platform=manylinux_2_${minor}_${MACHINES[$arch]}"); done
    set -- --require-hashes --only-binary=:all: --python-version "$WHEELS_PYTHON" "${platforms[@]}"
    python -m pip download "$@" -r requirements/runtime.txt -d dist/wheels/node
    python -m pip download "$@" -r requirements/operator.txt -d dist/wheels/operator
    python -m pip download "$@" -r requirements/kerberos-build.txt -d build/kerberos
  done
  cp dist/raftkeeper-*.whl dist/wheels/node
  cp dist/raftkeeper_operator-*.whl dist/wheels/operator
}

build_images() {
  local target arch archive list=localhost/raftkeeper-release
  collect_wheels
  for target in "${!IMAGES[@]}"; do
    buildah manifest rm "$list" >/dev/null 2>&1 || true
    for arch in $ARCHES; do
      buildah build --layers --platform "linux/$arch" --target "$target" --manifest "$list" \
        --build-arg WHEELS=prebuilt --build-arg "BASE=$BASE" \
        --label "org.opencontainers.image.version=$VERSION" \
        --label "org.opencontainers.image.revision=$(git rev-parse HEAD)" .
    done
    archive=$(archive_of "${IMAGES[$target]}")
    rm -f "$archive"
    buildah manifest push --quiet --all --rm "$list" "oci-archive:$archive:$REGISTRY/${IMAGES[$target]}"
  done
  rm -rf dist/wheels
}

# Writes one SBOM for the pinned crates and Python packages, and one for each image and architecture.
build_sbom() {
  local image arch
  export SYFT_CHECK_FOR_APP_UPDATE=false SYFT_FILE_METADATA_SELECTION=none
  rm -rf "$WORK/pins"
  install -D node/Cargo.lock "$WORK/pins/node/Cargo.lock"
  install -D requirements/runtime.txt "$WORK/pins/node/requirements.txt"
  install -D requirements/kerberos.txt "$WORK/pins/kerberos/requirements.txt"
  install -D requirements/operator.txt "$WORK/pins/operator/requirements.txt"
  syft scan --quiet "dir:$WORK/pins" --source-name raftkeeper --source-version "$VERSION" \
    --output "spdx-json=dist/raftkeeper-$VERSION.spdx.json"
  for image in "${IMAGES[@]}"; do
    for arch in $ARCHES; do
      # syft cannot select an architecture from an archive.
      rm -rf "$WORK/image"
      skopeo copy --quiet --override-arch "$arch" "oci-archive:$(archive_of "$image")" "oci:$WORK/image"
      syft scan --quiet "oci-dir:$WORK/image" --source-name "$REGISTRY/${image%:*}" --source-version "${image#*:}" \
        --output "spdx-json=dist/${image/:/-}-$arch.spdx.json"
    done
  done
}

build_checksums() {
  (cd dist && sha256sum -- *.whl *.tar.gz *.tgz *.oci.tar *.spdx.json *.yaml >SHA256SUMS)
}

[ $# -gt 0 ] || set -- packages manifests images sbom checksums
for arch in $ARCHES; do
  [ -n "${MACHINES[$arch]:-}" ] || fail "unknown architecture $arch; expected: ${!MACHINES[*]}"
done
for step in "$@"; do
  [ -n "${PROGRAMS[$step]:-}" ] || fail "unknown step $step; expected: ${!PROGRAMS[*]}"
  for program in ${PROGRAMS[$step]}; do
    command -v "$program" >/dev/null || fail "$program not found; see docs/internals/releasing.md"
  done
done
[ "$1" = packages ] || [ -e "dist/raftkeeper-$VERSION.tar.gz" ] || fail "dist has no packages; run that step first"
mkdir -p "$WORK"
for step in "$@"; do
  echo "release: building the $step"
  "build_$step"
done
