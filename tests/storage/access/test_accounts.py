"""Tests for storing and replicating API keys, users and login sessions."""

from uuid import UUID

import pytest
from msgspec.structs import replace

from aeorsync.core.auth import refresh_tokens
from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.auth.refresh_tokens import RefreshToken
from aeorsync.core.auth.users import UserRecord
from aeorsync.errors import ConflictError, NotFoundError
from aeorsync.node.storage.access import json_records
from aeorsync.node.storage.access.accounts import (
    KEY_RETENTION_MS,
    Accounts,
    new_root_key,
)
from aeorsync.node.storage.access.login_sessions import SESSION_SCHEMA
from aeorsync.node.storage.access.users import USER_SCHEMA
from aeorsync.node.storage.repository import Repository
from tests.storage.shortcuts import put_record
from tests.support.seeded import seeded_uuid
from tests.support.storage.repositories import exchange
from tests.support.timing.clock import FakeClock

READ = (KeyRule("/docs/**", "-r--l---"),)


class Peer(Accounts):
    """The accounts of one node, with helper methods for tests."""

    def __init__(self, node: Repository) -> None:
        super().__init__(node)
        self.node = node

    def new_key(self, **changes: object) -> str:
        text, record = new_root_key(1)
        self.save(replace(record, **changes)).result(30)
        return text

    def usable(self, *texts: str) -> list[bool]:
        records = [self.find(text) for text in texts]
        assert [self.by_id(one.key_id) for one in records] == records
        return [one.is_usable(2) for one in records]

    def edit(self, user: UserRecord, **changes: object) -> None:
        self.users.update(user.user_id, lambda old: replace(old, **changes)).result(30)

    def log_in(self, key_id: UUID | None = None) -> RefreshToken:
        return self.sessions.begin(key_id or self.find(self.new_key()).key_id, 10**15).result(30)

    def rotate(self, token: RefreshToken) -> RefreshToken | None:
        following = refresh_tokens.next_token(token, b"secret of the cluster")
        return self.sessions.rotate(token, following, 10**15).result(30)


@pytest.fixture
def a(node: Repository) -> Peer:
    return Peer(node)


@pytest.fixture
def b(other: Repository) -> Peer:
    return Peer(other)


def sync(a: Peer, b: Peer) -> None:
    exchange(a.node, b.node)


def make_user(name: str = "ada") -> UserRecord:
    return UserRecord(user_id=seeded_uuid(), username=name, created_at=1, updated_at=1, rules=READ)


@pytest.fixture
def user(a: Peer, b: Peer) -> UserRecord:
    """Return a user that both nodes know."""
    a.users.add(made := make_user()).result(30)
    sync(a, b)
    return made


def test_reset_revokes_all_root_keys_despite_concurrent_edits(a: Peer, b: Peer) -> None:
    old = [a.new_key(), b.new_key()]
    sync(a, b)
    new, revoked = a.reset_root(2)
    assert revoked == 2
    for label in "xyz":  # later, so that this version is the one shown
        b.save(replace(b.find(old[0]), label=label)).result(30)
    sync(a, b)
    assert a.usable(*old, new) == b.usable(*old, new) == [False, False, True]


def test_two_resets_at_once_leave_two_keys(a: Peer, b: Peer) -> None:
    old = a.new_key()
    sync(a, b)
    new = [one.reset_root(2)[0] for one in (a, b)]
    sync(a, b)
    assert a.usable(old, *new) == b.usable(old, *new) == [False, True, True]


def test_deactivation_wins_over_concurrent_edits(a: Peer, b: Peer, user: UserRecord) -> None:
    a.edit(user, is_active=False)
    for name in "xyz":
        b.edit(user, username=name)
    sync(a, b)
    for found in (a.users.get(user.user_id), b.users.get(user.user_id)):
        assert (found.username, found.is_active) == ("z", False)
    # Later changes start from the merged state.
    for change, is_active in (({"email": "ada@example.org"}, False), ({"is_active": True}, True)):
        b.edit(user, **change)
        sync(a, b)
        assert a.users.all()[0].is_active is is_active


@pytest.mark.parametrize("is_changed", [False, True])
def test_a_deletion_wins_over_a_change_and_over_a_key_that_were_made_meanwhile(
    a: Peer, b: Peer, user: UserRecord, *, is_changed: bool
) -> None:
    a.remove_user(user.user_id).result(30)
    if is_changed:
        b.edit(user, username="z")
    text, record = new_root_key(1)
    b.add(replace(record, user_id=user.user_id)).result(30)
    sync(a, b)
    for one in (a, b):
        assert (one.users.get(user.user_id), one.users.all()) == (None, [])
        assert (one.access(one.find(text)), one.has_active_user(one.find(text))) == (None, False)
        with pytest.raises(NotFoundError):
            one.edit(user, username="again")


def test_new_key_is_bounded_by_the_rights_of_its_creator_at_commit(a: Peer) -> None:
    _, maker = new_root_key(2 * 10**12)
    a.save(maker).result(30)
    # Meanwhile, between the request and the commit, the maker is limited.
    a.update_key(maker.key_id, lambda old: replace(old, rules=READ)).result(30)
    made = a.add(new_root_key(2 * 10**12)[1], maker.key_id).result(30)
    assert (made.bounds, a.by_id(made.key_id)) == ((READ,), made)
    a.revoke([maker.key_id]).result(30)
    with pytest.raises(NotFoundError):
        a.add(new_root_key(2 * 10**12)[1], maker.key_id).result(30)


def test_rules_set_on_two_nodes_at_once_both_bind(a: Peer, b: Peer, user: UserRecord) -> None:
    a.edit(user, rules=READ)
    a.edit(user, rules=(KeyRule("/docs/public/**", "-r--l---"),))
    b.edit(user, rules=(KeyRule("/docs/**", "crudl---"),))
    sync(a, b)
    access = a.access(a.find(a.new_key(user_id=user.user_id)))
    assert (access.permission_flags("/docs/public/x"), access.permission_flags("/docs/x")) == (
        "-r--l---",
        "--------",
    )


def test_two_users_of_one_name_are_both_kept(a: Peer, b: Peer) -> None:
    for one in (a, b):
        one.users.add(make_user()).result(30)
        with pytest.raises(ConflictError):
            one.users.add(make_user("ADA")).result(30)
    sync(a, b)
    assert len(a.users.all()) == 2
    assert a.users.all() == b.users.all()


def test_refresh_token_chain_continues_on_any_node(a: Peer, b: Peer) -> None:
    token = a.log_in()
    for one in (a, b, a):
        sync(a, b)
        token = one.rotate(token)
        assert token


def test_token_rotated_concurrently_on_two_nodes_stays_valid_on_both(a: Peer, b: Peer) -> None:
    first = a.log_in()
    sync(a, b)
    second = a.rotate(first)
    assert b.rotate(first) == second
    for one, token in ((a, first), (b, second)):
        sync(a, b)
        assert one.rotate(token)


def test_token_reuse_on_a_lagging_node_ends_the_chain_after_sync(a: Peer, b: Peer) -> None:
    first = a.log_in()
    sync(a, b)
    third = a.rotate(second := a.rotate(first))
    assert b.rotate(first) == second
    sync(a, b)
    assert [one.rotate(token) for one in (a, b) for token in (third, second)] == [None] * 4


def test_a_reuse_seen_by_one_node_ends_the_chain_on_all(a: Peer, b: Peer) -> None:
    third = a.rotate(a.rotate(first := a.log_in()))
    sync(a, b)
    assert b.rotate(first) is None
    fourth = a.rotate(third)  # meanwhile, the owner keeps using the other node
    sync(a, b)
    assert a.rotate(fourth) is b.rotate(fourth) is None


def test_a_chain_that_one_node_dropped_ends_whatever_the_other_did(a: Peer, b: Peer) -> None:
    key_id = a.find(a.new_key()).key_id
    token = a.log_in(key_id)
    sync(a, b)
    a.revoke([key_id]).result(30)
    following = b.rotate(token)
    sync(a, b)
    assert a.rotate(following) is b.rotate(following) is None


def test_key_ids_with_the_same_prefix_have_separate_chains(a: Peer) -> None:
    ids = [UUID(int=(7 << 64) + n) for n in (1, 2)]
    tokens = [a.log_in(key_id) for key_id in ids]
    a.revoke(ids[:1]).result(30)
    assert [a.rotate(token) is None for token in tokens] == [True, False]


@pytest.mark.parametrize("shape", [USER_SCHEMA, SESSION_SCHEMA])
def test_malformed_records_are_ignored(node: Repository, shape: json_records.RecordSchema) -> None:
    for number, data in enumerate(
        [b"", b"nonsense", b"[" * 10_000, b" " * (shape.limit + 1), b"{}"]
    ):
        put_record(node, shape.record_path(str(number)), data)
    register = json_records.RecordStore(node, shape)
    assert (list(register.all()), register.get("1")) == ([], None)


def test_a_folder_among_the_records_is_left_out(a: Peer, user: UserRecord) -> None:
    put_record(a.node, f"{USER_SCHEMA.path}/folder/x.json", b"{}")
    assert [one.user_id for one in a.users.all()] == [user.user_id]
    with pytest.raises(ConflictError):
        a.users.add(make_user()).result(30)


def test_intermediate_key_is_not_swept_so_revocation_still_cascades(
    a: Peer, clock: FakeClock
) -> None:
    chain = [None]
    for _ in range(5):
        chain.append(a.add(new_root_key(clock.now)[1], chain[-1]).result(30).key_id)
    _, first, second, third, fourth, last = chain
    a.revoke([second, third, last]).result(30)
    clock.now += KEY_RETENTION_MS + 1000
    assert a.remove_expired(clock.now).result(30) == (0, 1)
    assert a.revoke([first], with_descendants=True).result(30) == {first, fourth}
    clock.now += KEY_RETENTION_MS + 1000
    assert a.remove_expired(clock.now).result(30) == (0, 4)


def test_listed_records_are_read_again_only_after_a_change(
    a: Peer, monkeypatch: pytest.MonkeyPatch
) -> None:
    a.new_key()
    (key,) = a.all()
    with monkeypatch.context() as patch:
        patch.setattr(a.keys, "_read", lambda _: None)
        assert a.keys.get(key.key_id) == key
        assert a.keys.commit(lambda keys: keys.all()).result(30) == [key]
    a.save(revoked := replace(key, is_revoked=True)).result(30)
    assert a.keys.get(key.key_id) == revoked
