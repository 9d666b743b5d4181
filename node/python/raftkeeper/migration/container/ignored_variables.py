"""Reports the variables of the original images, in any version, that have no effect on a variant."""

import re

from raftkeeper.migration.container.variants import Notify, OfficialVariant, Variant, is_yes
from raftkeeper.server.settings.sources import ConfigError

_REASONS = {
    r"ZOO_HEAP_SIZE|ZK_(SERVER|CLIENT)_HEAP": "the memory budget comes from the container's limit",
    r"JMX(PORT|HOSTNAME|AUTH|SSL|LOCALONLY|LOG4J)": "there is no JMX; scrape /metrics on the HTTP port",
    r"ZOO_LOG4J_PROP|ZOO_LOG_FILE|BITNAMI_DEBUG": "the node logs to standard error; set RAFTKEEPER__LOG__LEVEL",
    r"CLIENT_JVMFLAGS": "zkCli.sh does not use Java; see docs/operating/console.md#zkclish for TLS and SASL",
    r"ZOO_QUORUM_\w+": "members authenticate each other with the peer secret",
    r"ZOO_TLS_\w+STORE_TYPE": "the format of a keystore is detected from its content",
    r"ZOO_FIPS_MODE": "there is no FIPS mode",
    r"ZOO_\w+|ZOOPIDFILE": "this variant has no such variable; check the name and the variant",
}
"""Why a variable is ignored, by a pattern for its name. The first match applies."""

_SERVICE_LINK = re.compile(r"\w+_(SERVICE_(HOST|PORT\w*)|PORT_\d+_(TCP|UDP)\w*)")
"""The variables that Kubernetes defines for each Service. Their names start with ZOO_ for a Service such as `zoo`."""


def check_variables(variant: Variant, notify: Notify, *, is_generated: bool) -> None:
    """Warn about each ignored variable. Values are never printed, because they may be secrets.

    Args:
        variant: The image, with the environment variables.
        notify: Receives the warnings.
        is_generated: Whether the entrypoint wrote zoo.cfg. Otherwise a user's script may have
            read any variable.

    Raises:
        ConfigError: Ignoring a variable would change who has access, or which data is served.
    """
    variables = variant.variables
    if problems := _find_problems(variant, is_generated=is_generated):
        raise ConfigError(problems)
    for name, value in sorted(variables.items()):
        is_link = _SERVICE_LINK.fullmatch(name) or value.startswith("tcp://")
        is_off = name == "BITNAMI_DEBUG" and not is_yes(value)
        if value and not (is_link or is_off or variant.reads(name)):
            plain = (name, name.removesuffix("_FILE"))
            for pattern, reason in _REASONS.items():
                if any(re.fullmatch(pattern, one) for one in plain):
                    notify(f"WARNING: ignoring {name}: {reason}")
                    break
        if name.endswith("JVMFLAGS") and re.search(r"-javaagent:|\.jmxremote", value):
            notify(f"WARNING: ignoring the Java agent or JMX options in {name}: scrape /metrics")


def _find_problems(variant: Variant, *, is_generated: bool) -> list[str]:
    variables, problems = variant.variables, []
    if variables.get("ZOO_DATADIR_AUTOCREATE_DISABLE"):
        problems.append(
            "ZOO_DATADIR_AUTOCREATE_DISABLE is set, but a missing data directory is always created. Remove the "
            "variable. To keep an empty member from creating an ensemble, set RAFTKEEPER__ENSEMBLE__BOOTSTRAP=false"
        )
    has_other_user = variables.get("ZOO_USER", "") not in {"", "zookeeper"}
    if has_other_user and is_generated and isinstance(variant, OfficialVariant):
        problems.append(
            f"ZOO_USER is {variables['ZOO_USER']}, but this image switches only to the user zookeeper. Remove the "
            "variable, and start the container as that user with --user or runAsUser"
        )
    return problems
