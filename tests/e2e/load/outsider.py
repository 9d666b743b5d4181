"""Runs `probe.py` in a pod, to check which ports an unauthorized client can reach."""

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
    """Return the probe's result for each target, from a pod with these labels."""
    api.create("pods", namespace, _pod(name, labels, targets))

    def ended() -> bool:
        phase = api.get("pods", namespace, name).get("status", {}).get("phase")
        assert phase in {"Succeeded", "Failed"}, f"the pod {name} is {phase}"
        return True

    wait_until(
        ended,
        f"pod {name} to finish",
        timeout_s=PROBE_TIMEOUT_S,
        interval_s=0.25,
        retry_on=(AssertionError,),
    )
    output = api.text(f"{path_of('pods', namespace, name)}/log")
    try:
        found: dict[str, str] = json.loads(output)
    except ValueError as error:
        raise AssertionError(f"unexpected output from pod {name}: {output!r}") from error
    return found


def _pod(name: str, labels: dict[str, str], targets: list[str]) -> Object:
    return {
        "metadata": {"name": name, "labels": labels},
        "spec": {
            "restartPolicy": "Never",
            "automountServiceAccountToken": False,
            "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
            "containers": [
                {
                    "name": "probe",
                    "image": NODE_IMAGE,
                    "imagePullPolicy": "IfNotPresent",
                    "command": ["python", "-c", PROGRAM.read_text(), *targets],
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
