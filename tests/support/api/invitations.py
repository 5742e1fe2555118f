"""Creates and accepts invitations through the API."""

import base64
import json
from typing import Any

import httpx

from aeorsync.core.auth.code_exchange import KeyExchange, SharedSecret
from aeorsync.core.auth.codes import InvitationCode
from tests.support.api.nodes import NodeClient
from tests.support.seeded import seeded_bytes

Json = dict[str, Any]


def introduction(*held: Json, name: str = "laptop") -> bytes:
    keys = [one["key"] for one in held]
    return json.dumps({"name": name, "is_device": True, "device_keys": keys}).encode()


def accept(
    call: NodeClient,
    path: str,
    *held: Json,
    by: str | None = None,
    name: str = "laptop",
    **body: Any,
) -> Json:
    """Invite with the key ``by``, and accept as a machine that holds some keys."""
    code = invite(call, by, path=path, **body)["code"]
    return Guest(call, code).accept_invitation(introduction(*held, name=name))


def invite(call: NodeClient, token: str | None = None, **body: Any) -> dict[str, Any]:
    reply = call("POST", "/invitations", json=body, token=token, headers={"Host": "nas:6830"})
    assert reply.status_code == 201, reply.text
    assert reply.headers["cache-control"] == "no-store"
    return reply.json()


class Guest:
    """A machine with a code, in the middle of an exchange."""

    def __init__(self, call: NodeClient, text: str) -> None:
        code = InvitationCode.parse(text)
        self.call, self.place = call, f"/invitations/{code.number}"
        ours = KeyExchange(code, is_host=False, random=seeded_bytes)
        greeting = {"message": base64.b64encode(ours.message).decode()}
        self.hello = call("POST", f"{self.place}/hello", json=greeting, token="")
        if self.hello.status_code == 200:
            self.secret: SharedSecret = ours.derive_secret(
                base64.b64decode(self.hello.json()["message"])
            )

    def redeem(self, said: bytes = b'{"name": "laptop"}') -> httpx.Response:
        sealed = base64.b64encode(self.secret.encrypt(said)).decode()
        body = {"exchange": self.hello.json()["exchange"], "sealed": sealed}
        return self.call("POST", f"{self.place}/take", json=body, token="")

    def accept_invitation(self, *said: bytes) -> dict[str, Any]:
        sealed = self.redeem(*said).raise_for_status().json()["sealed"]
        return json.loads(self.secret.decrypt(base64.b64decode(sealed)))


def invite_and_accept(call: NodeClient, token: str | None = None, **body: Any) -> dict[str, Any]:
    """Create and accept an invitation, and return what the invited machine receives."""
    return Guest(call, invite(call, token, **body)["code"]).accept_invitation()
