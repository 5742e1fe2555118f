"""Steps that grant and revoke the folders of a device, and the checks of devices after each step.

Revocations are skipped while the nodes are cut off from each other, so all nodes enforce them.
"""

from typing import Any, Final
from urllib.parse import urlsplit

import httpx

from tests.support.nodes.processes import NodeProcess, wait_until
from tools.folders.trees import digest, look
from tools.product.checks import require_refusal, require_versions
from tools.product.device import NEVER_GRANTED, SIDE_FILE, SIDE_FOLDERS, Delegation, Device
from tools.product.laptop import PRIVATE_NAME, Laptop
from tools.product.model import InvariantError, Placed, versions_in
from tools.product.scripts import TOP, is_within
from tools.product.world import World

_KEEP_MADE: Final = "keep-made"


def grant(world: World, laptop: Laptop, folder: str = TOP, access: str = "write") -> None:
    """Invite the laptop to a folder. A device that has a valid key must keep it."""
    device = laptop.device
    if device is None or folder in device.grants or world.site.is_cut:
        return
    if folder == TOP and not device.key:
        grant(world, laptop, SIDE_FOLDERS[0])
    key = device.key
    if folder == TOP:
        with laptop.stopped():  # a watching client exits when its key is revoked
            _require_kept(world, laptop, device)
            device.regain_top()
    else:
        device.accept(laptop.current_url, folder, may_write=access == "write")
        _require_usable(world, laptop, device, folder)
        _renew_default_login(laptop, device)
    if key and key != device.key:
        raise InvariantError("truth", "a device got a second key", laptop.name)


def _renew_default_login(laptop: Laptop, device: Device) -> None:
    """Log in with a new key that got its own profile, because an unlisted folder has the default.

    A folder that is not in ``aeorsync.toml`` cannot be moved to another profile (access.md).
    """
    login = device.stored_login()
    if login.key != device.key:
        if not (laptop.folder / PRIVATE_NAME).exists():
            raise InvariantError("truth", "a new key is not the default login", laptop.name)
        pin = "--fingerprint", laptop.node.fingerprint
        laptop.account.require("login", login.url, "--key", device.key, *pin)


def _require_usable(world: World, laptop: Laptop, device: Device, folder: str) -> None:
    node, address = laptop.node, f"/files{folder}/{SIDE_FILE}"
    body = world.site.observer(node).get(address).content
    missing = {(digest(body), SIDE_FILE)} - versions_in(look(device.local_folder(folder)))
    require_versions(world, "an accepted folder was not synced", set(), missing)
    written = node.request("PUT", address, device.key, content=body)
    if written.is_success != device.grants[folder]:
        raise InvariantError("truth", "a grant has the wrong access", f"{folder}: {written}")


def delegate(world: World, laptop: Laptop, folder: str = TOP) -> None:
    """Use the device to make a key, a public link and a guest device for one of its folders."""
    device, node = laptop.device, laptop.node
    if device is None or folder not in device.grants or world.site.is_cut:
        return

    def post(url: str, **body: object) -> Any:
        return node.request("POST", url, device.key, json=body).raise_for_status().json()

    name, listing = f"{laptop.name}-{world.step_number}", f"/files{folder}/"
    key = laptop.account.json("keys", "create", name, "--read", folder)
    link = post("/auth/keys", public_link={"path": folder})
    code = post("/invitations", path=folder, may_write=False)["code"]
    guest = device.redeem(code, f"guest-of-{name}")
    made = [
        Delegation("key", folder, key["key_id"], key["key"], listing),
        Delegation("link", folder, link["key_id"], None, urlsplit(link["url"]).path),
        Delegation("device", folder, str(guest.key_id), guest.key, listing),
    ]
    device.made += made
    _require_working(world, node, made)
    for one in made:
        if one.key:
            _require_only(world, node, one.key, {folder})
    world.cover("link", (), "devices")


def revoke_folder(world: World, laptop: Laptop, folder: str = TOP, option: str = "") -> None:
    device = laptop.device
    if device and folder in device.grants and not world.site.is_cut:
        _revoke(world, laptop, device, {folder}, option, "--folder", folder)


def revoke_device(world: World, laptop: Laptop, option: str = "") -> None:
    device = laptop.device
    if device and device.grants and not world.site.is_cut:
        _revoke(world, laptop, device, {*device.grants}, option)
        device.ended.append(Delegation("revoked key", "", device.key_id, device.key, "/devices"))
        device.key = ""


def _revoke(
    world: World, laptop: Laptop, device: Device, folders: set[str], option: str, *flags: str
) -> None:
    keeps_made = option == _KEEP_MADE
    if TOP in folders:
        device.kept = versions_in(laptop.tree())
    words = "devices", "revoke", device.key_id, "--yes", *flags, *["--keep-made"] * keeps_made
    reply = world.site.root.json(*words)
    world.site.await_replication()
    device.grants = {path: may for path, may in device.grants.items() if path not in folders}
    made = [one for one in device.made if one.folder in folders]
    device.made = [one for one in device.made if one not in made]
    if unlisted := {one.key_id for one in made} - {one["id"] for one in reply["made"]}:
        raise InvariantError("truth", "a revocation does not list what was made", str(unlisted))
    if keeps_made:
        _require_working(world, laptop.node, made)
    else:
        device.ended += made
    for link in device.spared:
        link.must_work &= keeps_made
    if TOP in folders:
        _lock_out(laptop, device, keeps_made=keeps_made)
    for folder in sorted(folders - {TOP}):
        _require_refused_sync(world, laptop, device, folder)


def _lock_out(laptop: Laptop, device: Device, *, keeps_made: bool) -> None:
    for link in device.links:
        if keeps_made:
            device.spared.append(link)
        else:
            link.revoked()
    device.links = []
    if laptop.watcher and not laptop.is_asleep:
        wait_until(lambda: laptop.peek_state()[0] not in {"in-sync", "conflicts"})


def _require_refused_sync(world: World, laptop: Laptop, device: Device, folder: str) -> None:
    """A revoked folder gets no new file, and keeps those that it has."""
    local = device.local_folder(folder)
    before = versions_in(look(local))
    laptop.node.put(f"{folder}/{world.step_number}.txt", world.model.contents.new())
    require_refusal(world, laptop.account.run("sync", local, laptop.account.url + folder))
    require_versions(world, "a revoked folder has changed", versions_in(look(local)), before)


def _get(world: World, node: NodeProcess, key: str | None, address: str) -> httpx.Response:
    headers = {"Authorization": f"Bearer {key}"} if key else {}
    return world.visitor(node).get(address, headers=headers)


def _works(world: World, node: NodeProcess, one: Delegation) -> bool:
    return _get(world, node, one.key, one.address + ("" if one.key else "?download=1")).is_success


def _require_working(world: World, node: NodeProcess, made: list[Delegation]) -> None:
    if broken := [(one.kind, one.folder) for one in made if not _works(world, node, one)]:
        raise InvariantError("truth", "what a device made does not work", str(broken))


# Checks after each step


def check_devices(world: World) -> None:
    """Each node enforces and lists exactly the grants, and says "in sync" only if that is true."""
    for node in world.site.nodes if "devices" in world.features else ():
        listed = world.site.observer(node).get("/devices").raise_for_status().json()["items"]
        for laptop in world.laptops.values():
            if (device := laptop.device) is None:
                continue
            folders = [
                each for one in listed if one["id"] == device.key_id for each in one["folders"]
            ]
            if {one["path"]: one["may_write"] for one in folders} != device.grants:
                raise InvariantError("truth", "the wrong folders are listed", str(folders))
            states = {one["path"]: one["state"] for one in folders}
            # Other nodes get a report later, and overlook the changes that are made in between.
            if node is laptop.node and states.get(TOP) == "in-sync":
                _require_in_sync(world, laptop)
            if device.key:
                _require_only(world, node, device.key, {*device.grants})
            if working := [one.kind for one in device.ended if _works(world, node, one)]:
                raise InvariantError("secrecy", "revoked access still works", str(working))
            if laptop.is_locked_out:
                _require_kept(world, laptop, device)


def _require_in_sync(world: World, laptop: Laptop) -> None:
    """A client cannot report changes on its disk that it has not seen yet."""
    if not (laptop.is_report_outdated or laptop.is_afresh):
        if differences := laptop.differences(world.trees[laptop.node]):
            detail = f"{laptop.name}: {'; '.join(differences.values())}"
            raise InvariantError("truth", 'a device is listed as "in sync", but differs', detail)
        world.cover(laptop.route, (), "devices")


def _require_only(world: World, node: NodeProcess, key: str, folders: set[str]) -> None:
    """Require that a key can list and read these folders, and no others."""
    listed = _get(world, node, key, "/files/?depth=-1&limit=1000").json().get("items", ())
    paths = {one["path"] for one in listed}
    paths |= {
        f"{folder}/{SIDE_FILE}"
        for folder in {*SIDE_FOLDERS, NEVER_GRANTED} - folders
        if _get(world, node, key, f"/files{folder}/{SIDE_FILE}").is_success
    }
    if outside := {one for one in paths if not any(is_within(one, some) for some in folders)}:
        raise InvariantError("secrecy", "a key reaches beyond its grants", str(sorted(outside)))
    if missing := {f"{one}/{SIDE_FILE}" for one in folders - {TOP}} - paths:
        raise InvariantError("truth", "a key does not reach its grants", str(sorted(missing)))


def _require_kept(world: World, laptop: Laptop, device: Device) -> None:
    def outside_private(versions: set[Placed]) -> set[Placed]:
        return {one for one in versions if not laptop.is_private(one[1])}

    now, then = outside_private(versions_in(laptop.tree())), outside_private(device.kept)
    require_versions(world, "a revoked folder has changed", now, then)


STEPS: Final = {
    "grant": grant,
    "delegate": delegate,
    "revoke-folder": revoke_folder,
    "revoke-device": revoke_device,
}
