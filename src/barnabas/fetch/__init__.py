"""The fetch path. This Python code is its specification, and a Fetch passes through it in this order:

request.py        limits and isolation, then the session (session*.py) or the partitions (partitions.py)
service.py        read, then respond or park
reader.py         one pass over the partitions under the byte limit
delayed_fetch.py  the conditions that end the wait
response.py       results and file slices become the response

Steady traffic takes fast_fetch.py, which does the same with the C extension. share/ serves ShareFetch.
"""
