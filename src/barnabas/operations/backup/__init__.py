"""`barnabas backup` (`taking`) and `barnabas restore` (`restoring`).

`running` or `stopped` describes the source, and `copying` writes it to a `destination` and verifies it. The
broker's parts are `admin_socket/local_backup.py` and `server/new_history.py`.
"""
