"""Runs one-off Python programs in pods. For example, `probe.py` checks which ports a client can reach."""

import json
from pathlib import Path

from e2e.framework.api import Api, Object, path_of
from e2e.framework.images import NODE_IMAGE
from harness.polling import wait_until

PROGRAM = Path(__file__).resolve().parent / "probe.py"
PROBE_TIMEOUT_S = 90


def outcomes(
    api: Api, namespace: str, name: str, labels: dict[str, str], targets: list[str]
) -> dict[str, str]:
    """Probe the targets from a pod with the given labels, and return the result for each target."""
    return run_program(api, namespace, name, PROGRAM, targets, labels=labels)


def run_program(
    api: Api,
    namespace: str,
    name: str,
    program: Path,
    args: list[str],
    *,
    labels: dict[str, str] | None = None,
    timeout_s: float = PROBE_TIMEOUT_S,
) -> Object:
    """Run a Python program in the node's image, and return the JSON object that it prints."""
    pod = program_pod(name, ["python", "-c", program.read_text(), *args])
    pod["metadata"]["labels"] = labels or {}
    api.create("pods", namespace, pod)

    def ended() -> bool:
        phase = api.get("pods", namespace, name).get("status", {}).get("phase")
        assert phase in {"Succeeded", "Failed"}, f"the pod {name} is {phase}"
        return True

    wait_until(
        ended,
        f"pod {name} to finish",
        timeout_s=timeout_s,
        interval_s=0.25,
        retry_on=(AssertionError,),
    )
    output = api.text(f"{path_of('pods', namespace, name)}/log")
    try:
        found: Object = json.loads(output)
    except ValueError as error:
        raise AssertionError(f"unexpected output from pod {name}: {output!r}") from error
    return found


def program_pod(name: str, command: list[str]) -> Object:
    """Return a pod that runs a command in the node's image."""
    return {
        "metadata": {"name": name},
        "spec": {
            "restartPolicy": "Never",
            "automountServiceAccountToken": False,
            "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
            "containers": [
                {
                    "name": "program",
                    "image": NODE_IMAGE,
                    "imagePullPolicy": "IfNotPresent",
                    "command": command,
                    "resources": {"requests": {"cpu": "10m", "memory": "32Mi"}},
                    "securityContext": {
                        "allowPrivilegeEscalation": False,
                        "readOnlyRootFilesystem": True,
                        "capabilities": {"drop": ["ALL"]},
                    },
                }
            ],
        },
    }
