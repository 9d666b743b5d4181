"""Detection and masking of credentials in shell commands, to keep them out of the shell's history."""

import re

_CREDENTIAL = re.compile(
    # The pattern matches three cases: an `addauth` command, a misspelled `addauth` (recognized by its `digest` or
    # `sasl` argument), and an ACL entry that contains a password or a password digest.
    r"addauth|^\s*\S+\s+(?:digest|sasl)\s|\b(?:digest|auth):[^:\s]+:",
    re.IGNORECASE,
)


def may_contain_credential(line: str) -> bool:
    return _CREDENTIAL.search(line) is not None


def mask_credentials(line: str) -> str:
    """Return the line for the history, with its arguments replaced by `***` if they may contain a credential."""
    return f"{line.split(maxsplit=1)[0]} ***" if may_contain_credential(line) else line
