"""A process that prints its arguments, input and environment, and then exits as requested."""

import os
import sys
import time


def main(end: str, *more: str) -> None:
    """Print the process's inputs. ``end`` is "wait", "error" or an exit code."""
    if end == "wait":
        sys.stdout.write("here\n")
        sys.stdout.flush()
        time.sleep(60)
    shown = [more, sys.stdin.read(), os.getcwd(), os.environ["COLOUR"], __package__, sys.flags]  # noqa: PTH109
    sys.stdout.write(repr([*shown, os.umask(0)]))
    if end == "error":
        raise ValueError(end)
    raise SystemExit(int(end))


if __name__ == "__main__":
    main(*sys.argv[1:])
