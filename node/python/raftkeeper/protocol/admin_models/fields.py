"""Field types and constraints. The node enforces the constraints, and the OpenAPI document publishes them."""

from dataclasses import dataclass
from typing import Annotated, Any

from annotated_types import Interval

TIMEOUT_MS = 10_000
"""Default timeout of an operation."""

TIMEOUT_MS_MAX = 600_000
"""Maximum timeout. It exceeds any reasonable leadership transfer or snapshot."""

PATH_CHARACTERS_MAX = 32_768
"""Maximum length of a znode path in a request."""

PAGE_ROWS_MAX = 500
"""Maximum number of rows in a response, which keeps a request under 10 ms of the event loop."""

DURATION_MS_MAX = 24 * 3_600_000
"""Maximum duration of a temporary setting, such as a throttle."""

INT64_MAX = 2**63 - 1

SESSION_ID_PATTERN = "0x[0-9a-fA-F]{1,16}"


@dataclass(frozen=True, slots=True)
class Text:
    """The format of a string field. `expected` describes it in error messages."""

    pattern: str
    expected: str
    length_max: int = 1_024

    def __get_pydantic_core_schema__(self, source: type, handler: Any) -> dict[str, Any]:
        # StringConstraints would import pydantic, and would report the pattern instead of `expected`.
        limits = {"pattern": f"^(?:{self.pattern})$", "max_length": self.length_max}
        return {
            "type": "custom-error",
            "schema": handler(source) | limits,
            "custom_error_type": "text",
            "custom_error_message": f"Input should be {self.expected} (at most {self.length_max} characters)",
        }


Count = Annotated[int, Interval(ge=0, le=INT64_MAX)]
TimeoutMs = Annotated[int, Interval(ge=1, le=TIMEOUT_MS_MAX)]
Limit = Annotated[int, Interval(ge=1, le=PAGE_ROWS_MAX)]
SessionId = Annotated[str, Text(SESSION_ID_PATTERN, "a hexadecimal session ID such as 0x1a2b")]
SessionIds = Annotated[
    str,
    Text(
        f"{SESSION_ID_PATTERN}(,{SESSION_ID_PATTERN}){{0,199}}",
        "up to 200 comma-separated session IDs such as 0x1a2b,0x1a2c",
        4_000,
    ),
]
ZnodePath = Annotated[
    str, Text("/|(/[^/]+)+", "an absolute path without a trailing slash", PATH_CHARACTERS_MAX)
]
