"""Tests for redeeming an invitation code, including lost responses and failures."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from aeorsync.core.auth.codes import InvitationCode
from aeorsync.errors import UnauthorizedError, UnavailableError
from aeorsync.remote import invitations
from aeorsync.wire.invitations import Invitee
from tests.api.streams import ServedNode, serve_node
from tests.support.api.nodes import RunningNode, running

LAPTOP = Invitee("laptop")


def run_against_node(
    folder: Path, conversation: Callable[[ServedNode, str], Awaitable[None]]
) -> None:
    async def whole() -> None:
        async with running(folder) as here, serve_node(here) as node, here.client() as client:
            made = await client.post("/invitations", json={"path": "/notes"})
            await conversation(node, made.json()["code"])

    asyncio.run(whole())


def labels(here: RunningNode) -> list[str | None]:
    return [record.label for record in here.node.accounts.all()]


def test_a_lost_response_does_not_use_up_the_code(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    real, lost = invitations._post, list[str]()

    async def losing(connection: Any, path: str, *rest: Any) -> Any:
        told = await real(connection, path, *rest)
        if path.endswith("/take") and len(lost) < 2:
            lost.append(path)
            raise UnavailableError("the connection broke")
        return told

    async def conversation(node: ServedNode, text: str) -> None:
        got = await invitations.redeem_invitation(node.url, InvitationCode.parse(text), LAPTOP)
        assert (got.path, got.label, len(lost)) == ("/notes", "laptop", 2)
        assert labels(node.here) == ["laptop"]

    monkeypatch.setattr(invitations, "_post", losing)
    monkeypatch.setattr(invitations, "_PAUSE_S", 0.0)
    run_against_node(tmp_path, conversation)


def test_failures_have_user_readable_messages(tmp_path: Path) -> None:
    async def refusal(node: ServedNode, text: str) -> str:
        with pytest.raises(UnauthorizedError) as caught:
            await invitations.redeem_invitation(node.url, InvitationCode.parse(text), LAPTOP)
        return caught.value.message

    async def conversation(node: ServedNode, text: str) -> None:
        other = f"{text.partition('-')[0]}-zoo-zoo"
        told = [await refusal(node, one) for one in (other, other, other, text, "9-zoo-zoo")]
        wrong = "The code is wrong, or someone is intercepting the connection to 127.0.0.1."
        ended = (
            "This code has expired, was already used, or was mistyped too often. "
            "Ask for a new code."
        )
        assert told == [f"{wrong} Two more tries.", f"{wrong} One more try.", ended, ended, ended]
        joining = Invitee("spare", is_node=True)
        with pytest.raises(UnauthorizedError, match="aeorsync invite --node"):
            await invitations.redeem_invitation(node.url, InvitationCode.parse(text), joining)
        assert labels(node.here) == []

    run_against_node(tmp_path, conversation)
