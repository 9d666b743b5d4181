"""Generates install.yaml from the Helm charts (`make generate`).

A test checks that the committed file is current, if Helm is installed.
"""

import argparse
import re
import subprocess
from pathlib import Path

ROOT = Path(__file__).parent.parent
TARGET = ROOT / "install.yaml"
NAMESPACE = "raftkeeper-system"
HEADER = f"""\
# Generated from charts/ by `make generate`. Do not edit. To install the RaftKeeper operator:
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
        # Remove the blank lines between documents, because they differ between Helm versions.
        text = re.sub(r"\n+---\n", "\n---\n", "\n".join(lines))
        # Change the managed-by label, because these objects are applied with kubectl rather than Helm.
        parts.append(text.replace("managed-by: Helm", "managed-by: kubectl").rstrip() + "\n")
    return "".join(parts)


def main() -> None:
    """Write install.yaml."""
    parser = argparse.ArgumentParser(description="write install.yaml")
    parser.add_argument("--helm", default="helm")
    TARGET.write_text(render(parser.parse_args().helm), encoding="utf-8")


if __name__ == "__main__":
    main()
