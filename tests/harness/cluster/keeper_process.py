"""Runs chDB's embedded ClickHouse Keeper until stdin is closed: `python keeper_process.py DIRECTORY`.

It responds to each input line with the client port. The script runs in the environment from keeper-requirements.txt
and imports nothing from this project.
"""

import sys


def main(directory: str) -> None:
    import chdb

    engine = chdb.connect(f"{directory}?embedded_keeper=1")
    # Only the engine's own session reveals the port, and the engine connects when a query first needs Keeper.
    engine.query("SELECT generateSerialID('start')")
    port = int(str(engine.query("SELECT port FROM system.zookeeper_connection")))
    for _ in sys.stdin:
        print(port, flush=True)
    engine.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
