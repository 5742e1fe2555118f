"""Translates between the paths that an app sees and the server's paths.

The top of an app is a person's home (`core.home`), the one folder that it was approved for, or
the top of the server. A key never changes its layout, because the app would mistake that change
for moved files.
"""

from aeorsync.core.equivalent_paths import to_nfc
from aeorsync.core.home import Home
from aeorsync.core.paths import ROOT, TreePath, is_inside
from aeorsync.errors import DeniedError
from aeorsync.node.api.state.node import Caller


def folder_gone_error() -> DeniedError:
    """Return the error for an app that has lost the folder at its top."""
    return DeniedError(
        "the folder of this app was deleted, or is no longer yours; nothing was changed. "
        "Restore it, or add the account to the app again"
    )


class Layout:
    """The paths of one caller. Raises `DeniedError` if the folder at its top is gone.

    Attributes:
        top: The server's folder that the app shows at its top.
        home: The person's home, if the app shows one.
    """

    def __init__(self, caller: Caller) -> None:
        self._granted_folders = caller.granted_folders
        top = self._granted_folders.get(caller.top_grant) if caller.top_grant else ROOT
        if top is None:
            raise folder_gone_error()
        is_for_one_folder = caller.top_grant is not None and not caller.login
        if is_for_one_folder and not caller.access.may_list(top):
            raise folder_gone_error()  # other errors would name the path to which it has moved
        self.top = top
        self.home = Home(top) if caller.top_grant and caller.login else None

    def to_server(self, path: TreePath) -> TreePath:
        """Return the server's path for a path of the app."""
        if self.home is None:
            joined = self.top.rstrip("/") + path
            return TreePath(joined.rstrip("/") or ROOT)
        server_path = self.home.to_server(path)
        if server_path != self.top and self.home.is_alias(path):
            raise DeniedError(f"your own files are at the top, not at {path}; nothing was changed")
        return server_path

    def to_app(self, path: TreePath) -> TreePath:
        """Return the app's path for a server's path."""
        if self.home:
            return self.home.to_home(path)
        return TreePath(path.removeprefix(self.top.rstrip("/")) or ROOT)

    def subtree(self, folder: TreePath) -> TreePath:
        """Return the server's folder that contains everything that the app sees in a folder.

        That is the folder itself, except for the top of a home, which also shows the shares.
        """
        return ROOT if self.home and folder == self.top else folder

    def is_fixed(self, path: TreePath) -> bool:
        """Whether an app must not delete, move or replace the folder at a server's path.

        This applies to the folder at the top, to a share, and to a folder that leads to either.
        If the app shows the whole server, no folder is fixed.
        """
        if is_inside(path, self.top):
            return path == self.top and self.top != ROOT
        prefix = to_nfc(path).rstrip("/") + "/"
        return any(
            to_nfc(f"{folder}/").startswith(prefix) for folder in self._granted_folders.values()
        )
