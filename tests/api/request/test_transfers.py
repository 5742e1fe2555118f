"""A transfer in progress ends with the access that it needs, and outlasts other changes."""

import asyncio
import json
import random
from contextlib import suppress

import pytest

from aeorsync.errors import UnauthorizedError
from tests.support.api.people import sign_in

FILM = "/ada/trip/film"
SIZE = 5 << 20
DAY_MS = 86_400_000
ENDINGS = ["revoke", "disable", "unshare", "expire", "deny", "deny by pattern"]
HARMLESS = ["gain a share", "lose another share", "become owner", "token expires"]
DOWNLOADS = {
    "file": ("GET", f"/files{FILM}", b""),
    "symlink": ("GET", "/files/bob/shortcut", b""),
    "webdav": ("GET", f"/dav{FILM}", b""),
    "archive": ("GET", "/files/download?path=/ada/trip", b""),
    "fetch": ("POST", "/files/fetch", json.dumps({"paths": [FILM]}).encode()),
}


class Household:
    """Bob transfers files of a folder that Ada has shared."""

    def __init__(self, call):
        self.call = call
        self.ada = sign_in(call, "ada")
        self.bob = sign_in(call, "bob")
        for folder in ("trip", "other", "new"):
            assert self.ada.can_write(f"/ada/{folder}/note")
        self.ada.share("/ada/trip", "bob", "edit", expires_in_days=2).raise_for_status()
        self.ada.share("/ada/other", "bob").raise_for_status()
        self.token = call.json("POST", "/auth/token", json={"api_key": self.bob.key})["token"]
        self.user_id = self.bob.json("GET", "/auth/keys")[0]["user_id"]

    async def change(self, name):
        root = self.call.here.client()
        user = f"/system/users/{self.user_id}"
        if name in {"expire", "token expires"}:
            self.call.here.wait(3 * DAY_MS if name == "expire" else DAY_MS)
            return
        rest = {"/ada/**": "crudl---"}
        share = {"path": "/ada/trip", "person": "bob"}
        method, url, body = {
            "revoke": ("DELETE", f"/devices/{self.bob.id}", None),
            "disable": ("PATCH", user, {"is_active": False}),
            "deny": ("PATCH", user, {"rules": [{FILM: "--------"}, rest]}),
            "deny by pattern": ("PATCH", user, {"rules": [{"**/f*m": "--------"}, rest]}),
            "unshare": ("DELETE", "/auth/shares?path=/ada/trip&person=bob", None),
            "lose another share": ("DELETE", "/auth/shares?path=/ada/other&person=bob", None),
            "gain a share": ("POST", "/auth/shares", {**share, "path": "/ada/new"}),
            "become owner": ("POST", "/auth/shares", {**share, "role": "own"}),
            "become viewer": ("POST", "/auth/shares", {**share, "role": "view"}),
        }[name]
        (await root.request(method, url, json=body)).raise_for_status()

    async def download(self, route, change):
        """Return how many bytes arrive if something changes after the first batch."""
        method, url, body = DOWNLOADS[route]
        path, _, query = url.partition("?")
        incoming = asyncio.Queue()
        incoming.put_nowait({"type": "http.request", "body": body})
        sizes = []

        async def send(message):
            assert message.get("status", 200) == 200
            if message.get("body"):
                sizes.append(len(message["body"]))
                if len(sizes) == 1:
                    await self.change(change)

        headers = [(b"authorization", f"Bearer {self.token}".encode()), (b"host", b"node")]
        scope = {"type": "http", "method": method, "path": path, "headers": headers}
        with suppress(UnauthorizedError):
            await self.call.here.app({**scope, "query_string": query.encode()}, incoming.get, send)
        return sum(sizes)

    async def upload(self, url, change):
        async def pieces():
            yield b"first"
            await self.change(change)
            yield b" last"

        return await self.call.here.client(self.token).put(url, content=pieces())


@pytest.mark.parametrize("route", DOWNLOADS)
@pytest.mark.parametrize("change", [*ENDINGS, *HARMLESS, "become viewer"])
def test_a_download_ends_only_with_the_access_that_it_needs(call, route, change):
    home = Household(call)
    call.json("PUT", f"/files{FILM}", content=random.Random(1).randbytes(SIZE))
    call.json("PUT", "/links/bob/shortcut", json={"target": FILM})
    assert (call.run(home.download(route, change)) < SIZE) == (change in ENDINGS)


@pytest.mark.parametrize("prefix", ["/files", "/dav", "/remote.php/dav/files/bob"])
@pytest.mark.parametrize("change", [*ENDINGS, *HARMLESS, "become viewer"])
def test_an_upload_is_stored_only_if_its_access_has_lasted(call, prefix, change):
    reply = call.run(Household(call).upload(prefix + FILM, change))
    assert reply.status_code in ({201} if change in HARMLESS else {401, 403, 404})
    assert call.read(FILM) == (b"first last" if change in HARMLESS else None)
