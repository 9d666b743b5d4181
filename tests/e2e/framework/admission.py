"""Admission policies that reject or modify pods, as a managed Kubernetes platform might."""

from collections.abc import Iterator
from contextlib import contextmanager

from e2e.framework.api import Api, ApiError, Object, path_of
from e2e.framework.provider import Unsupported
from e2e.load.outsider import program_pod
from harness.polling import wait_until

GROUP = "/apis/admissionregistration.k8s.io"


@contextmanager
def rejecting(api: Api, namespace: str, unless: str, message: str) -> Iterator[None]:
    """Reject new pods with `message` while the context is active.

    Pods that satisfy the CEL expression `unless` are still admitted.
    """
    spec = {"validations": [{"expression": unless, "message": message}]}
    with _policy(api, namespace, "v1/validating", spec, {"validationActions": ["Deny"]}):
        yield


@contextmanager
def mutating(api: Api, namespace: str, patch: str) -> Iterator[None]:
    """Modify every new pod while the context is active.

    `patch` is a CEL expression that evaluates to a JSON patch.
    """
    mutation = {"patchType": "JSONPatch", "jsonPatch": {"expression": patch}}
    spec = {"reinvocationPolicy": "Never", "failurePolicy": "Fail", "mutations": [mutation]}
    with _policy(api, namespace, "v1beta1/mutating", spec, {}):
        yield


@contextmanager
def _policy(api: Api, namespace: str, kind: str, spec: Object, binding: Object) -> Iterator[None]:
    constraints = {
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
        "resourceRules": [
            {
                "apiGroups": [""],
                "apiVersions": ["v1"],
                "operations": ["CREATE"],
                "resources": ["pods"],
            }
        ],
    }
    objects = {
        f"{GROUP}/{kind}admissionpolicies": spec | {"matchConstraints": constraints},
        f"{GROUP}/{kind}admissionpolicybindings": binding | {"policyName": namespace},
    }
    before = wait_until(
        lambda: _admit(api, namespace),
        "the namespace to admit pods",
        timeout_s=60,
        retry_on=(ApiError,),
    )
    created = []
    try:
        for path, body in objects.items():
            try:
                api.call("POST", path, {"metadata": {"name": namespace}, "spec": body})
            except ApiError as error:
                if error.status != 404:
                    raise
                raise Unsupported(f"the API server does not serve {path}") from error
            created.append(path)
        wait_until(lambda: _admit(api, namespace) != before, "the policy to apply", timeout_s=60)
        yield
    finally:
        for path in reversed(created):
            api.call("DELETE", f"{path}/{namespace}")


def _admit(api: Api, namespace: str) -> Object:
    """Create a sample pod in dry-run mode, and return its spec after admission.

    If an admission policy rejects the pod, return `{"rejected": message}` instead.
    """
    pod = program_pod("sample", ["true"])
    pod["spec"]["securityContext"]["runAsUser"] = 1
    try:
        return dict(
            api.call("POST", path_of("pods", namespace), pod, query={"dryRun": "All"})["spec"]
        )
    except ApiError as error:
        if "AdmissionPolicy" not in error.message:
            raise
        return {"rejected": error.message}
