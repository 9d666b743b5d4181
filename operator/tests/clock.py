"""A fake monotonic clock."""


class Clock:
    """A clock that advances only when `now` is set or `sleep` is called."""

    now = 1_000.0

    def __call__(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds
