"""Harper's clustering operations, as an alternative interface to ``/sync/``."""
