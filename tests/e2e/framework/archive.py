"""Writes container images in the `docker save` format, without a container engine."""

import hashlib
import io
import json
import tarfile
from collections.abc import Mapping, Sequence
from pathlib import Path

SEARCH_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def write(
    target: Path, name: str, files: Mapping[str, Path], command: Sequence[str], user: str = "0"
) -> None:
    """Write an image that runs `command`. `files` maps paths in the image to local files."""
    write_layers(target, name, [layer_of(target, files)], command, user)


def layer_of(archive: Path, files: Mapping[str, Path]) -> Path:
    """Write a layer of root-owned, world-readable files next to `archive`, and return its path."""
    layer = archive.with_suffix(".layer")
    with tarfile.open(layer, mode="w") as tar:
        for inside, source in sorted(files.items()):
            entry = tarfile.TarInfo(inside.lstrip("/"))
            entry.size, entry.mode = source.stat().st_size, 0o755
            with source.open("rb") as content:
                tar.addfile(entry, content)
    return layer


def write_layers(
    target: Path, name: str, layers: Sequence[Path], command: Sequence[str], user: str = "0"
) -> None:
    """Write an image archive from layers, given lowest first.

    Afterwards, delete any temporary layer that `layer_of` created for this archive.
    """
    config = {
        "architecture": "amd64",
        "os": "linux",
        "config": {"Entrypoint": list(command), "User": user, "Env": [f"PATH={SEARCH_PATH}"]},
        "rootfs": {"type": "layers", "diff_ids": [_digest_of(layer) for layer in layers]},
    }
    encoded = json.dumps(config).encode()
    config_name = f"{hashlib.sha256(encoded).hexdigest()}.json"
    names = [f"{number}/layer.tar" for number in range(len(layers))]
    manifest = [{"Config": config_name, "RepoTags": [name], "Layers": names}]
    with tarfile.open(target, mode="w") as tar:
        _add(tar, config_name, encoded, 0o644)
        for layer_name, layer in zip(names, layers, strict=True):
            tar.add(layer, layer_name)
        _add(tar, "manifest.json", json.dumps(manifest).encode(), 0o644)
    target.with_suffix(".layer").unlink(missing_ok=True)


def renamed(source: Path, target: Path, name: str) -> None:
    """Copy an image under a new name. The upgrade tests use the copy as the next version."""
    with tarfile.open(source) as original, tarfile.open(target, mode="w") as tar:
        for entry in original:
            # Newer Docker engines also write an OCI index, which contains the old image name. Drop the index, so
            # that the new name in manifest.json is used.
            if entry.name in {"index.json", "repositories", "oci-layout"}:
                continue
            content = original.extractfile(entry)
            if entry.name == "manifest.json" and content is not None:
                manifest = json.load(content)
                manifest[0]["RepoTags"] = [name]
                _add(tar, entry.name, json.dumps(manifest).encode(), 0o644)
            else:
                tar.addfile(entry, content)


def _digest_of(path: Path) -> str:
    with path.open("rb") as content:
        return f"sha256:{hashlib.file_digest(content, 'sha256').hexdigest()}"


def _add(tar: tarfile.TarFile, name: str, content: bytes, mode: int) -> None:
    entry = tarfile.TarInfo(name)
    entry.size, entry.mode = len(content), mode
    tar.addfile(entry, io.BytesIO(content))
