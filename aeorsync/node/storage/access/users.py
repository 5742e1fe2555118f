"""Stores the users, in ``/.aeordb-system/users/<user id>.json``, with distinct names."""

from collections.abc import Callable
from concurrent.futures import Future
from uuid import UUID

from msgspec.structs import replace

from aeorsync.core.auth import users
from aeorsync.core.auth.users import UserRecord, are_confusable, normalize_username
from aeorsync.errors import ConflictError, NotFoundError
from aeorsync.node.storage.access.json_records import RecordEditor, RecordSchema, RecordStore
from aeorsync.node.storage.commit.intent import NODE_INTENT, Intent
from aeorsync.node.storage.plain_repository import PlainRepository

USER_SCHEMA = RecordSchema("users", UserRecord.from_json, users.merge_records, users.MAX_RECORD)
USERS = USER_SCHEMA.path


class Users:
    """The users of the cluster. Blocking and thread-safe."""

    def __init__(self, repository: PlainRepository) -> None:
        self.records = RecordStore(repository, USER_SCHEMA)

    def get(self, user_id: UUID) -> UserRecord | None:
        """Return an active or inactive user's record, or None if there is none. Root has none."""
        record = self.records.get(user_id)
        return record if record is not None and record.user_id == user_id else None

    def named(self, name: str) -> list[UserRecord]:
        """Return the users of a name, oldest first. Two nodes may each have created one."""
        wanted = normalize_username(name)
        return [user for user in self.all() if normalize_username(user.username) == wanted]

    def all(self) -> list[UserRecord]:
        """Return all users, oldest first."""
        records = [record for name, record in self.records.all() if name == str(record.user_id)]
        return sorted(records, key=lambda record: (record.created_at, record.user_id))

    def add(self, record: UserRecord, by: Intent = NODE_INTENT) -> Future[UserRecord]:
        """Write a new user. The future raises `ConflictError` if another user has the name."""
        return self.records.commit(lambda editor: self.put_new(editor, record), by)

    @staticmethod
    def put_new(editor: RecordEditor[UserRecord], record: UserRecord) -> UserRecord:
        """Write a new user in a draft; see `add`."""
        _require_free_name(editor, record)
        editor.put(record.user_id, record)
        return record

    def update(
        self, user_id: UUID, change: Callable[[UserRecord], UserRecord], by: Intent = NODE_INTENT
    ) -> Future[UserRecord]:
        """Apply ``change`` to the current record of a user, and store the result.

        The future raises `ConflictError` if another user has the name, and `NotFoundError` if the
        user does not exist.
        """

        def operation(editor: RecordEditor[UserRecord]) -> UserRecord:
            old = editor.get(user_id)
            if old is None:
                raise user_not_found_error()
            new = replace(change(old), updated_at=editor.draft.now_ms)
            if normalize_username(new.username) != normalize_username(old.username):
                _require_free_name(editor, new)
            editor.put(user_id, new)
            return new

        return self.records.commit(operation, by)


def user_not_found_error() -> NotFoundError:
    """Return the error for a user that does not exist."""
    return NotFoundError("there is no such user")


def _require_free_name(editor: RecordEditor[UserRecord], wanted: UserRecord) -> None:
    for other in editor.all():
        if other.user_id != wanted.user_id and are_confusable(other.username, wanted.username):
            is_same = normalize_username(other.username) == normalize_username(wanted.username)
            problem = "already exists" if is_same else "has a name that looks the same"
            raise ConflictError(f"the user {other.username} {problem}; nothing was changed")
