"""Sends dead letters back to where they came from, for `barnabas redrive`, `resend` and the console.

`dead_letters` reads a letter's headers, `origins` collects what its origin holds, and `decision` says without
I/O what to send. `run` sends it, and `progress` stores what was sent.
"""
