"""The fetch path. One Fetch request passes through these files in order:

request.py        limits and isolation; the session (session.py, session_cache.py, session_partitions.py)
                  or the requested partitions (partitions.py)
service.py        read once, then respond or wait
reader.py         one pass over the partitions under the byte limit (verifier.py checks CRCs if enabled)
delayed_fetch.py  what ends the wait
response.py       results and file slices become the response
"""
