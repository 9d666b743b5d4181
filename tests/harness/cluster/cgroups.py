"""A memory cgroup, which stands in for a container."""

from contextlib import ExitStack
from pathlib import Path


def create_container(name: str, limit_bytes: int, cleanup: ExitStack) -> list[str]:
    """Create a cgroup below this process's own, and return a command prefix that enters it.

    Its processes must have ended before `cleanup` removes it. Raises OSError without the permission.
    """
    lines = Path("/proc/self/cgroup").read_text().splitlines()
    own = {controller: path for _, controller, path in (line.split(":", 2) for line in lines)}
    if "memory" in own:
        parent, limit_file = f"/memory{own['memory']}", "memory.limit_in_bytes"
    else:
        parent, limit_file = own.get("", ""), "memory.max"
    cgroup = Path(f"/sys/fs/cgroup{parent}/{name}")
    cgroup.mkdir()
    cleanup.callback(cgroup.rmdir)
    (cgroup / limit_file).write_text(str(limit_bytes))
    return ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', str(cgroup)]
