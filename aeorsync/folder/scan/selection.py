"""Tells whether a path takes part, also one that exists only on the server."""

from collections import OrderedDict
from typing import Final

from aeorsync.folder.disk.root import DiskError, LostError, SafeRoot
from aeorsync.folder.model import local
from aeorsync.folder.scan.ignore import Ignore
from aeorsync.runtime.disk import encryption

_REMEMBERED: Final = 4096


class Selection:
    """The ignore rules of all folders as they are on the disk now; created anew for each pass.

    For one thread at a time; blocking.
    """

    def __init__(self, root: SafeRoot, rules: Ignore) -> None:
        self._root = root
        self._rules = rules
        self._known: OrderedDict[str, Ignore | None] = OrderedDict()

    def takes(self, path: str, *, is_folder: bool) -> bool:
        """Whether a path takes part."""
        folder, _, name = path.rpartition("/")
        rules = self._rules_of(folder)
        if rules is None or rules.ignores(name, is_folder=is_folder):
            return False
        return not (is_folder and rules.passes(name))

    def enters(self, folder: str) -> bool:
        """Whether anything in a folder may take part."""
        return self._rules_of(folder) is not None

    def _rules_of(self, folder: str) -> Ignore | None:
        """Return the rules of a folder; None when the folder takes no part itself."""
        if folder in self._known:
            self._known.move_to_end(folder)
            return self._known[folder]
        # A loop, for a path may have more components than calls can be nested.
        unknown = [one for one in (*local.ways(folder), "") if one not in self._known]
        for one in reversed(unknown):
            above = self._known[local.parent(one)] if one else None
            self._known[one] = self._enter(one, above)
        rules = self._known[folder]
        while len(self._known) > _REMEMBERED:
            self._known.popitem(last=False)
        return rules

    def _enter(self, folder: str, above: Ignore | None) -> Ignore | None:
        if not folder:
            with self._root.folder() as top:
                return self._rules.enter_top(top)
        name = local.name(folder)
        if above is None or above.ignores(name, is_folder=True):
            return None
        try:
            with self._root.folder(folder) as held:
                return None if encryption.is_locked(held.handle) else above.enter(name, held)
        except LostError:
            return above.enter(name, None)
        except DiskError:
            # It may not be read, which the scan reports. What changed in it waits until it may.
            return None
