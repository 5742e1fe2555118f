"""Keeps the settings that an administrator changed from afar.

They hold after a restart, too, until somebody gives this node another value for the same setting.
"""

from typing import Any, Final

import msgspec

from aeorsync.config.settings import Settings
from aeorsync.storage.repository import Repository
from aeorsync.storage.store.notes import Note, packed

_CHANGES: Final = Note("cluster port", "settings", packed(dict[str, tuple[Any, Any]]))
"""The other value of each setting, and the one that it replaces."""


def with_changes(settings: Settings, repository: Repository) -> Settings:
    """Return the settings of this node with the changes that hold. Blocking."""
    held = {
        name: value
        for name, (value, replaced) in (_CHANGES.read(repository) or {}).items()
        if getattr(settings, name) == replaced
    }
    return msgspec.structs.replace(settings, **held)


def save_changes(settings: Settings, repository: Repository, values: dict[str, object]) -> None:
    """Store other values for some settings, all or none; durable on return. Blocking.

    ``settings`` is what this node was started with; ``values`` go by the names of its fields.
    """
    changes = _CHANGES.read(repository) or {}
    changes |= {name: (value, getattr(settings, name)) for name, value in values.items()}
    _CHANGES.write(repository, changes)
