"""Renders the settings schema for `raftkeeper server --help` and `raftkeeper config reference`.

docs/reference/configuration.md is generated from it, and a test checks that the page is up to date.
"""

from textwrap import wrap
from typing import Any

from raftkeeper.server.settings.config import section_models
from raftkeeper.server.settings.section import allowed_range
from raftkeeper.server.settings.sources import (
    flag_name,
    variable_name,
)

HELP_WIDTH = 80

HELP_INDENT = " " * 6

USAGE = """\
Usage: raftkeeper server [--dev] [--config FILE] [--<section>-<key> VALUE ...]

  Run a node. Flags override environment variables (RAFTKEEPER__SECTION__KEY),
  which override the configuration file.

Examples:
  raftkeeper server --dev
  raftkeeper server --config node.toml
  raftkeeper server --storage-data-dir /var/lib/raftkeeper --client-port 2182
"""

HEAD = """\
# Configuration

Generated from the schema by `raftkeeper config reference`. Do not edit.

Settings are read from these sources, in increasing order of precedence: the defaults, the TOML file
given to `raftkeeper server --config FILE`, environment variables, and flags. Write lists as
`["a", "b"]` in the file and as `a,b` elsewhere. `raftkeeper config check FILE` validates a file. It
reports unknown keys with the closest valid name, and invalid values with the allowed range.
"""


def build_help() -> str:
    """Render the usage and all settings, grouped by section."""
    lines = [
        USAGE,
        "General:",
        "  --config FILE\n      Path of the TOML configuration file; see docs/reference/configuration.md.",
        "  --dev\n      Run a temporary node whose data is deleted on exit. With",
        "      --client-port 0, the node picks a free port and reports it in the node.serving log event.",
        "  --help\n      Show this message and exit.",
    ]
    for section, model in section_models().items():
        summary = (model.__doc__ or "").partition("\n")[0]
        lines.append(f"\n{section}: {summary}")
        for key, field in model.model_fields.items():
            allowed = allowed_range(model, key)
            about = f" Allowed: {allowed}." if allowed else ""
            description = f"{field.description} Default: {format_default(field.default)}.{about}"
            flag, variable = f"  {flag_name(section, key)} VALUE", variable_name(section, key)
            fits = len(flag) + len(variable) + 5 <= HELP_WIDTH
            lines += [f"{flag}   ({variable})"] if fits else [flag, f"{HELP_INDENT}({variable})"]
            lines += wrap(
                description,
                HELP_WIDTH,
                initial_indent=HELP_INDENT,
                subsequent_indent=HELP_INDENT,
                break_long_words=False,
                break_on_hyphens=False,
            )
    return "\n".join(lines)


def build_reference() -> str:
    """Render docs/reference/configuration.md."""
    parts = [HEAD]
    for section, model in section_models().items():
        about = (model.__doc__ or "").split("\n")
        text = " ".join(line.strip() for line in about if line.strip())
        parts.append(f"## [{section}]\n\n{text}\n")
        for key, field in model.model_fields.items():
            allowed = allowed_range(model, key)
            facts = [f"default `{format_default(field.default)}`"]
            if allowed:
                facts.append(f"allowed {allowed}")
            facts.append(f"`{variable_name(section, key)}`")
            facts.append(f"`{flag_name(section, key)}`")
            parts.append(f"### {section}.{key}\n\n{field.description}\n\n{' · '.join(facts)}\n")
    return "\n".join(parts)


def describe_settings() -> list[dict[str, Any]]:
    """Return all settings as JSON-serializable records."""
    return [
        {
            "name": f"{section}.{key}",
            "description": field.description,
            "default": format_default(field.default),
            "allowed": allowed_range(model, key),
            "variable": variable_name(section, key),
            "flag": flag_name(section, key),
        }
        for section, model in section_models().items()
        for key, field in model.model_fields.items()
    ]


def format_default(value: object) -> str:
    """Format a default value as it would be written on the command line."""
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, tuple):
        value = ",".join(map(str, value))
    return str(value) if value != "" else "empty"
