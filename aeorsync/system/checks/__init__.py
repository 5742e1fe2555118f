"""Contract checks: the guarantees of the platform layer, tested on the running system.

``aeorsync check-system`` and the test suite run them through `system.checking`. Each
module here holds the checks of one part. A check is a function whose name begins with ``check_``.
It takes a fresh, empty directory, and its docstring states the guarantee in at most 62 characters.

Checks run on users' machines. They change nothing outside their directory, use no network but
loopback, limit every wait, and put no paths or user names into their messages.
"""
