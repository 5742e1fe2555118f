"""People who are signed in at a node of this process."""

from typing import Any

import httpx
import msgspec

from aeorsync.wire.invitations import Invitee
from tests.support.api.invitations import Guest
from tests.support.api.nodes import NodeClient

PASSWORD = "correct horse battery"


class Login:
    """A computer that has redeemed a code."""

    def __init__(self, call: NodeClient, code: str, name: str = "laptop", *keys: str) -> None:
        introduction = msgspec.json.encode(Invitee(name, is_device=True, device_keys=keys))
        grant = Guest(call, code).accept_invitation(introduction)
        self.call, self.key, self.id = call, grant["key"], grant["key_id"]

    def __call__(self, method: str, url: str, **fields: Any) -> httpx.Response:
        return self.call(method, url, token=self.key, **fields)

    def json(self, method: str, url: str, **fields: Any) -> Any:
        return self.call.json(method, url, token=self.key, **fields)

    def can_read(self, path: str) -> bool:
        status = self("GET", f"/files{path}").status_code
        assert status in {200, 401, 403, 404}
        return status == 200

    def can_write(self, path: str) -> bool:
        return self("PUT", f"/files{path}", content=path).is_success

    def share(self, path: str, person: str, role: str = "view", **more: Any) -> httpx.Response:
        body = {"path": path, "person": person, "role": role, **more}
        return self("POST", "/auth/shares", json=body)

    def unshare(self, path: str, person: str) -> httpx.Response:
        return self("DELETE", "/auth/shares", params={"path": path, "person": person})

    def invite(self, name: str = "laptop", **terms: Any) -> Login:
        """Return a computer that has redeemed a code of this one."""
        return Login(self.call, self.json("POST", "/invitations", json=terms)["code"], name)


def sign_in(call: NodeClient, person: str, device: str = "laptop", **terms: Any) -> Login:
    """Sign a person in with a code of root, which creates the person if necessary."""
    body = {"person": person, "sign_in": True, **terms}
    return Login(call, call.json("POST", "/invitations", json=body)["code"], device)
