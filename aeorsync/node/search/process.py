"""Runs the indexer in a separate process: ``python -m aeorsync.node.search.process FILE``.

The indexer does the slow and risky work: writing the index and extracting text. If a file makes
it crash, hang or exceed its memory limit (`runtime.worker`), only that file's content is
unsearchable. The result of each call is a pair of a value and an error.
"""

import sqlite3
import sys
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

from aeorsync.node.search.database import needs_rebuild, remove
from aeorsync.node.search.index import SearchIndex
from aeorsync.runtime import worker


def main() -> None:
    """Serve requests until the input is closed."""
    path = Path(sys.argv[1])
    try:
        with closing(SearchIndex(path)) as index:
            worker.serve(partial(_handle_request, index))
    except sqlite3.Error as error:
        if not needs_rebuild(error):
            raise
        remove(path)
        sys.exit(str(error))


def _handle_request(
    index: SearchIndex, name: str, arguments: list[Any]
) -> tuple[object, str | None]:
    try:
        return getattr(index, name)(*arguments), None
    except sqlite3.Error as error:
        if needs_rebuild(error):
            raise
        return None, str(error)


if __name__ == "__main__":
    main()
