"""What every migration into a running ensemble needs, whichever method moves the data.

| Module | Responsibility |
|---|---|
| `ownership.py` | The import record, which lets a migration restart at any time and complete only once |
| `preflight.py` | The checks before any cutover |
| `client_settings.py` | The comparison of the settings that clients can observe |
| `login_probe.py` | The trials that show who may log in to the running source |
| `logins.py` | The comparison of their results with the target's settings |
| `server_status.py` | What the source's servers report to four-letter commands |
"""
