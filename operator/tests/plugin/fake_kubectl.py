"""A fake kubectl for the plugin tests.

Its first argument is a directory that holds the canned responses and the log of its calls.
"""

import json
import subprocess
import sys
from pathlib import Path

directory, arguments = Path(sys.argv[1]), sys.argv[2:]
with (directory / "calls").open("a") as calls:
    calls.write(json.dumps(arguments) + "\n")
match arguments:
    case ["get", kind, *_]:
        print((directory / f"{kind}.json").read_text())
    case ["create", *_]:
        (directory / "created.json").write_text(sys.stdin.read())
    case ["exec", *_, script]:
        # Run the plugin's script in a real shell, with stubs for the `raftkeeper` and `kill` commands.
        functions = f"""
            kill() {{ :; }}
            raftkeeper() {{
                printf '%s\\n' "$RAFTKEEPER_AUTH" "$@" > '{directory}/console'
                echo '{{"url": "http://127.0.0.1:8090/login#secret"}}'
                cat
            }}
        """
        subprocess.run(["sh", "-c", functions + script], check=True)
    case ["port-forward", *_]:
        print("Forwarding from 127.0.0.1:40000 -> 8090")
    case _:
        pass
