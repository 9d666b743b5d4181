"""Generates install.yaml from the Helm charts (`make install-yaml`).

A test checks that the committed file is current, if Helm is installed.
"""

import argparse
import subprocess
from pathlib import Path

ROOT = Path(__file__).parent.parent
TARGET = ROOT / "install.yaml"
NAMESPACE = "raftkeeper-system"
HEADER = f"""\
# Made by `make install-yaml` from charts/; do not edit. Everything that RaftKeeper's operator needs:
#   kubectl apply --server-side -f install.yaml
apiVersion: v1
kind: Namespace
metadata:
  name: {NAMESPACE}
  labels:
    pod-security.kubernetes.io/enforce: restricted
"""


def render(helm: str) -> str:
    """Return the contents of install.yaml."""
    parts = [HEADER]
    for chart, release in (
        ("raftkeeper-crds", "raftkeeper-crds"),
        ("raftkeeper-operator", "raftkeeper-operator"),
    ):
        command = [helm, "template", release, f"charts/{chart}", "--namespace", NAMESPACE]
        made = subprocess.run(command, cwd=ROOT, check=True, capture_output=True, text=True).stdout
        lines = [line.rstrip() for line in made.splitlines() if not line.startswith("# Source:")]
        # kubectl applies these objects, so they must not be labeled as managed by Helm.
        parts.append(
            "\n".join(lines).replace("managed-by: Helm", "managed-by: kubectl").rstrip() + "\n"
        )
    return "".join(parts)


def main() -> None:
    """Write the file."""
    parser = argparse.ArgumentParser(description="write install.yaml")
    parser.add_argument("--helm", default="helm")
    TARGET.write_text(render(parser.parse_args().helm), encoding="utf-8")


if __name__ == "__main__":
    main()
