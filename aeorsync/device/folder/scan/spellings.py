"""Translates the paths of a partial scan into the spelling that a full scan would use.

An event or a retry may name an entry in another case or Unicode form, or by its short alias. Many
disks find the entry under that name too, so it would seem to exist twice.

    the requested name is        the scan compares
    ---------------------        -----------------
    listed, or missing           that name
    another Unicode form         the synced form, or the composed one for a new entry
    another case, or an alias    the listed name, and the requested one as missing
"""

from collections.abc import Iterable
from contextlib import suppress

from aeorsync.core.equivalent_paths import to_nfc
from aeorsync.device.folder.disk import names
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import LocalChanges
from aeorsync.device.folder.scan import listing
from aeorsync.errors import AeorError


def find_remote_names(ledger: Ledger, changes: LocalChanges) -> dict[str, list[str]]:
    """Return, by directory, the names of new entries that the server has in another Unicode form.

    On a disk that does not preserve names, a scan gives a new entry its composed name. It would be
    uploaded as a duplicate. Blocking.
    """
    new = {
        to_nfc(path): path
        for path, change in changes.items()
        if not path.isascii() and change.fingerprint and not (change.synced or change.copy)
    }
    listed = {path for path, row in ledger.each_pending() if row} if new else set()
    found: dict[str, list[str]] = {}
    for path in sorted(listed):
        scanned = new.get(to_nfc(path))
        if scanned is not None and scanned not in listed:
            found.setdefault(local.parent(path), []).append(local.name(path))
    return found


class Spellings:
    """The spellings of some paths at one moment. Blocking.

    Attributes:
        aliases: Requested paths that only lead to an entry with another name.
    """

    def __init__(self, root: SafeRoot, ledger: Ledger) -> None:
        self.aliases: set[str] = set()
        self._root = root
        self._ledger = ledger
        self._names: dict[str, str] = {}
        self._listings: dict[str, dict[str, list[str]]] = {}
        self._synced_forms: dict[str, dict[str, str]] = {}

    def paths_to_scan(self, paths: Iterable[str]) -> Iterable[str]:
        """Return the paths that a scan must compare instead of the given ones."""
        return {found for path in paths for found in self._respell(path)}

    def _respell(self, path: str) -> list[str]:
        folder = ""
        for name in path.split("/") if path else ():
            requested = local.join(folder, name)
            if requested not in self._names:
                self._names[requested] = name
                # The scan reports what cannot be read.
                with suppress(AeorError, OSError, UnicodeError):
                    self._names[requested] = self._scanned_name(folder, name)
            scanned = self._names[requested]
            if to_nfc(scanned) != to_nfc(name):
                self.aliases.add(requested)
                return [requested, local.join(folder, scanned)]
            folder = local.join(folder, scanned)
        return [folder]

    def _scanned_name(self, path: str, name: str) -> str:
        with self._root.open_directory(path) as folder:
            if folder.stat(name) is None:
                return self._synced_form(path, name)
            if long_name := names.find_long_name(folder.handle, name):
                return long_name
            if not names.has_variant(folder.handle, name):
                return name
            listed = self._list_by_folded_name(folder.handle, path).get(names.fold_name(name), [])
            if name in listed:
                return name
            return next(
                (one for one in listed if names.is_same_entry(folder.handle, one, name)), name
            )

    def _synced_form(self, path: str, name: str) -> str:
        """Return the Unicode form in which a missing entry was synced."""
        if name.isascii() or self._root.preserves_names:
            return name
        if path not in self._synced_forms:
            known = self._ledger.entry_names(path)
            self._synced_forms[path] = {to_nfc(one): one for one in known}
            self._synced_forms[path].update((one, one) for one in known)
        forms = self._synced_forms[path]
        return forms.get(name) or forms.get(to_nfc(name), name)

    def _list_by_folded_name(self, handle: int, path: str) -> dict[str, list[str]]:
        if path not in self._listings:
            known = None if self._root.preserves_names else self._ledger.entry_names(path)
            found, by_folded = listing.read(handle, known), dict[str, list[str]]()
            for name in (*found.folders, *found.non_folders):
                by_folded.setdefault(names.fold_name(name), []).append(name)
            self._listings[path] = by_folded
        return self._listings[path]
