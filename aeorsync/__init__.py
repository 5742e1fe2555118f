"""A content-addressed file sync server, and its clients.

from aeorsync import Client

with Client("http://localhost:6830", key) as client:
    client.put("/notes/hello.txt", b"hello")

All that clients take, give and raise is imported from here, too: `aeorsync.client.public`.
"""

import sys

TYPE_CHECKING = False  # of our own: loading `typing` takes as long as telling the version
if TYPE_CHECKING:
    from aeorsync.client import public
    from aeorsync.client.public import *  # noqa: F403

    __all__ = ["__version__"]
    __all__ += public.__all__

__version__ = "0.1.0"
"""Builds and ``scripts/install`` record the exact one in ``version.txt``: see
``tests/tools/release/version.py``. Asking how the package was installed takes longer than most
commands."""
try:  # without pathlib, which is slow to load
    with open(f"{__file__.rpartition('/')[0]}/version.txt", "rb") as _file:  # noqa: PTH123
        __version__ = _file.read().decode().strip() or __version__
except OSError:
    pass


def __getattr__(name: str) -> object:
    # Loaded when somebody asks: they take longer than most commands. Python also asks for modules.
    if not name[:1].isupper() and name not in {"__all__", "to_json"}:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from aeorsync.client import public  # noqa: PLC0415

    if name == "__all__":
        return ["__version__", *public.__all__]
    if name in public.__all__:
        return getattr(public, name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


class _Moved:
    """Finds modules where earlier releases had them, after all others have found nothing."""

    @staticmethod
    def find_spec(name: str, _path: object = None, _target: object = None) -> object:
        if not name.startswith("aeorsync."):
            return None
        from aeorsync.moved import find  # noqa: PLC0415

        return find(name)


sys.meta_path.append(_Moved)  # type: ignore[arg-type]  # its types would have to be loaded
