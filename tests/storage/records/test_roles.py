"""Tests for storing and changing node roles."""

from aeorsync.node.storage.records.roles import ROLES, RoleSettings
from aeorsync.node.storage.repository import Repository
from tests.storage.shortcuts import lose_record


def test_role_change_keeps_omitted_fields_even_if_the_record_is_damaged(
    node: Repository,
) -> None:
    roles = node.placement.roles
    roles.update(8, {"replica_only": True}).result()
    lose_record(node, ROLES)
    assert roles.get_role(8).replica_only
    roles.update(8, {"reject_local_writes": True}).result()
    assert (roles.get_role(8).replica_only, roles.get_role(8).reject_local_writes) == (True, True)


def test_configured_roles_apply_before_they_are_written(node: Repository) -> None:
    node.placement.roles.apply_settings(RoleSettings(replica_only=True))
    assert node.placement.roles.own_role.replica_only
    assert node.placement.roles.own_role.given == ("replica_only",)
