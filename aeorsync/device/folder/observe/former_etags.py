"""Carries the synced state over to a cluster that has a new signing key, or was merged.

Such a cluster cannot read the ETags in the ledger, so they are voided. A file must not simply get
the new ETag of its path: after a merge, that may also cover an equal file from the other cluster,
which the user never saw.

    the new ETag covers                the synced version gets
    -------------------                -----------------------
    the same versions as the former    the new ETag
    only some of them                  the new ETag: the server was restored, or is lagging
    any other version                  no ETag

Without an ETag, an edit replaces only the content that it was made from. A deletion deletes
nothing, and the file is downloaded again (`folder.plan`). The former ETags are only in memory, so
files get none if the client is killed first. A conflict copy gets the new ETag of its version.
"""

from msgspec.structs import replace

from aeorsync.core.etags import have_same_vector, is_successor
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.remote import RemoteState, unquote


class FormerETags:
    """The voided ETags of a ledger. Blocking."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._etags: dict[str, str] = {}

    def void_all(self) -> None:
        """Void the ledger's ETags, and remember those of its files. Call it in a transaction."""
        ledger, journal = self._ledger, self._ledger.journal
        self._etags = {path: synced.base for path, synced in ledger.synced_below() if synced.base}
        # `clear_etags` drops the open versions, but later saves need their content hashes.
        open_versions = journal.open_versions.all()
        ledger.clear_etags()
        journal.has_voided_etags = True
        journal.open_versions.update(
            {path: replace(version, base="") for path, version in open_versions.items()}
        )
        journal.hidden.update(
            {path: replace(synced, base="") for path, synced in journal.hidden.all().items()}
        )
        for path, copy in list(ledger.conflict_copies().items()):
            ledger.add_copy(path, replace(copy, etag=""))

    def record_new_etag(self, path: str, state: RemoteState | None) -> None:
        """Record the server's new ETag of a file, if it covers no other versions."""
        former = self._etags.pop(path, None)
        if former is None or state is None:
            return
        synced = self._ledger.synced_state(path)
        former_text, new_text = unquote(former), unquote(state.base)
        is_server_behind = is_successor(former_text, new_text)
        if synced is not None and (is_server_behind or have_same_vector(former_text, new_text)):
            # Replace only the quoted part: a private folder appends a mark that must be kept.
            base = former.replace(former_text, new_text)
            self._ledger.record_synced([(path, replace(synced, base=base))])

    def record_copy_etags(self, path: str, state: RemoteState) -> None:
        """Record the server's ETags for those conflict copies of a path that have none."""
        etags = {state.version: state.base} | {loser.version: loser.etag for loser in state.losers}
        for copy_path, copy in self._ledger.copies_of(path).items():
            if not copy.etag and copy.version in etags:
                self._ledger.add_copy(copy_path, replace(copy, etag=etags[copy.version]))
