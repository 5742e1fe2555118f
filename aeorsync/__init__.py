"""A content-addressed file sync server, and its clients.

from aeorsync import Client

with Client("http://localhost:6830", key) as client:
    client.put("/notes/hello.txt", b"hello")

This package also exports the types that the clients accept, return and raise. They are listed in
`aeorsync.client.public`.
"""

TYPE_CHECKING = False  # importing `typing` would double the time of `aeorsync --version`
if TYPE_CHECKING:
    from aeorsync.client import public
    from aeorsync.client.public import *  # noqa: F403

    __all__ = ["__version__"]
    __all__ += public.__all__

__version__ = "0.7.0"
"""The only definition of the version number. Package builds read it from here."""


def __getattr__(name: str) -> object:
    # The clients are imported lazily, because importing them takes longer than most commands.
    # Python also calls this function with the names of submodules.
    if not name[:1].isupper() and name not in {"__all__", "to_json"}:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from aeorsync.client import public  # noqa: PLC0415

    if name == "__all__":
        return ["__version__", *public.__all__]
    if name in public.__all__:
        return getattr(public, name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
