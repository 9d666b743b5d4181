"""A base class for test resources that are used as context managers."""

from __future__ import annotations

from abc import ABC, abstractmethod
from types import TracebackType
from typing import Self


class Lifetime(ABC):
    """A resource that is started when its `with` block is entered, and closed on exit or if starting fails."""

    @abstractmethod
    def start(self) -> Self:
        """Start the resource and wait until it is ready."""

    @abstractmethod
    def close(self) -> None:
        """Release the resource, which may be only partially started."""

    def __enter__(self) -> Self:
        try:
            return self.start()
        except BaseException:
            self.close()
            raise

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()
