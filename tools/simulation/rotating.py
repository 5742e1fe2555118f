"""Simulates rotations of the signing key, while lost nodes keep running in a thief's hands.

- A lost node never gets a key that was made after its loss, or a token of such a key, or a file
  that was written on a node with such a key.
- A node counts as confirmed only if it has the key, or a later one.
- At the end, all kept nodes have the last key, know that of each other, and accept only the last
  root key.

The keys and the other files of a rotation are in real folders, which a crash leaves intact.
"""

import asyncio
import contextvars
from contextlib import suppress
from functools import partial
from pathlib import Path
from random import Random
from typing import Any, Final
from uuid import UUID

import msgspec
from msgspec.structs import replace

from aeorsync.cli.admin.lost_nodes import choose_nodes
from aeorsync.core.auth.rotation import Notice, Rotation, public_node_key, sign_node_key
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.core.paths import parse, to_key
from aeorsync.errors import AeorError
from aeorsync.node.cluster.rotation.completion import complete_rotation
from aeorsync.node.cluster.rotation.follower import RotationFollower, follow_missed_rotations
from aeorsync.node.operations.key_rotation import make_rotation
from aeorsync.node.storage.access.accounts import Accounts, new_root_key
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.node.storage.rotation_files import RotationFiles
from aeorsync.node.storage.signing_key import load_or_create_key
from aeorsync.runtime import blocking
from tests.support.timing.virtual_loop import Loop
from tools.simulation.acts import ACTS, step
from tools.simulation.history import BrokenError, require
from tools.simulation.live import KEY, Live, address
from tools.simulation.making import PATHS
from tools.simulation.making_whole import PARTS, WEIGHTS, WholeMaker
from tools.simulation.nodes import Node
from tools.simulation.small import Schedule, Step, StepRun
from tools.simulation.whole import WHOLE, Whole

_MEETING_S: Final = 20
"""Time in which healthy nodes pin the node keys of each other."""


class RotatingLive(Live):
    """A running node that takes its key from its folder, and follows rotations."""

    def __init__(self, run: Rotating, node: Node, *, is_restart: bool) -> None:
        super().__init__(node, run.network, run.settings)
        self._run = run
        self._is_restart = is_restart

    async def start(self) -> None:
        """Run, as `server` does it."""
        folder, repository = self._run.folder(self.node), self.node.repository
        await blocking.run(complete_rotation, folder, repository)
        if not self._is_restart:
            await follow_missed_rotations(folder, repository, self._dial)
        self.key = await blocking.run(load_or_create_key, folder, repository)
        self.rotations = RotationFollower(folder, repository, self.key, self._dial)
        node_key = public_node_key(RotationFiles(folder.path).load_or_create_node_key())
        statement = sign_node_key(self.key, self.node.id, node_key)
        self._facts = replace(self._facts, signed_node_key=statement)
        await super().start()
        assert self.member is not None
        restart = partial(self._run.restart_soon, self)
        self.tasks.append(
            asyncio.create_task(self.rotations.run(self.member.roster.facts, restart))
        )

    async def send_notice(self, to: Node, notice: Notice) -> None:
        """Send a notice to a node that has not asked for it."""
        body = msgspec.json.encode({"notice": notice})
        with suppress(AeorError):
            async with self._dial(address(to.id), None) as remote:
                await remote.connection.call("POST", "/system/rotations", body)


class Rotating(Whole):
    """One run of a mesh whose signing key is replaced.

    Attributes:
        keys: The signing keys of the owner, oldest first. An index in it is a *generation*.
        lost: For each lost node, the first generation that it must not get.
        secrets: The generation of the node on which each of these files was written.
    """

    def __init__(self, base: Path, schedule: Schedule, loop: Loop, chance: Random) -> None:
        super().__init__(schedule, loop, chance)
        self.keys = [KEY]
        self.lost: dict[int, int] = {}
        self.secrets: dict[str, int] = {}
        self._base = base
        self._root_key_ids: list[UUID] = []
        self._restarting: set[int] = set()
        for node in self.nodes:
            self.folder(node).create()
            self.folder(node).save_signing_key(KEY)

    def folder(self, node: Node) -> DataFolder:
        """Return the data folder of a node."""
        return DataFolder(self._base / str(node.id))

    def files(self, node: Node) -> RotationFiles:
        """Return the rotation files of a node."""
        return RotationFiles(self.folder(node).path)

    def generation(self, node: Node) -> int:
        """Return the generation of a node's stored key; -1 for a key that a thief has made."""
        key = self.folder(node).read_signing_key()
        return self.keys.index(key) if key in self.keys else -1

    def staying(self) -> list[Node]:
        return [node for node in self.nodes if node.id not in self.lost]

    def make_live(self, node: Node) -> Live:
        is_restart = node.id in self._restarting
        self._restarting.discard(node.id)
        return RotatingLive(self, node, is_restart=is_restart)

    def restart_soon(self, live: Live) -> None:
        """Restart a node as it does within its process."""
        self.loop.create_task(self._restart(live), context=contextvars.Context())

    async def _restart(self, live: Live) -> None:
        node, disk = live.node, live.node.disk
        if self.live(node) is not live:
            return
        self.kill(node)
        self.restart(node)
        node.disk.set_fuse(disk.fuse, dies_after=disk.dies_after)
        self._restarting.add(node.id)
        try:
            await self.begin(node)
        except Exception as error:  # noqa: BLE001  # nobody awaits this task
            self._fail(f"node {node.id} cannot restart: {error!r}")

    def _fail(self, text: str) -> None:
        self.history.broken = self.history.broken or BrokenError(text)

    # Rotations

    def begin_rotation(self, node: Node, lost_ids: set[int]) -> Rotation | None:
        """Do what the command does beside a running node; None if that would refuse."""
        files, old = self.files(node), self.folder(node).read_signing_key()
        known = files.read_known_nodes()
        if self.live(node) is None or known.cluster != old.fingerprint:
            return None
        kept_ids = known.current_members().keys() - lost_ids
        if not kept_ids <= known.node_keys().keys() or not lost_ids <= known.members.keys():
            return None  # such nodes need `key import`
        choice = choose_nodes(known.members, [*map(str, kept_ids)], [*map(str, lost_ids)])
        _, root_key = new_root_key(node.clock.now_ms())
        keys = (old, DataFolder.generate_signing_key())
        rotation = make_rotation(files, known, keys, choice, root_key)
        return rotation if files.begin(rotation) else None

    def rotate(self, node: Node, lost: Node | None) -> None:
        """Rotate as the owner: on a kept node with the last key, once all nodes have met."""
        if node.id in self.lost or node is lost or self.generation(node) != len(self.keys) - 1:
            return
        if len(self.keys) == 1 and not self._have_all_met():
            return
        lost_ids = set() if lost is None else {lost.id}
        if rotation := self.begin_rotation(node, lost_ids):
            assert rotation.cleanup.root_key is not None
            self.lost = dict.fromkeys(lost_ids, len(self.keys)) | self.lost
            self.keys.append(SigningKey.from_text(rotation.signing_key))
            self._root_key_ids.append(rotation.cleanup.root_key.key_id)

    def _have_all_met(self) -> bool:
        pinned = (self.files(node).read_known_nodes().node_keys() for node in self.nodes)
        return all(len(node_keys) == len(self.nodes) - 1 for node_keys in pinned)

    # The checks

    def _watch(self, asker: int, server: int, scope: dict[str, Any]) -> None:
        super()._watch(asker, server, scope)
        token = dict(scope["headers"]).get(b"authorization", b"").decode().removeprefix("Bearer ")
        if server in self.lost and token:
            for key in self.keys[self.lost[server] :]:
                with suppress(AeorError):
                    key.verify_signature(token)
                    self._fail(
                        f"node {asker} sends a token of a new key to the lost node {server}"
                    )

    async def perform(self, steps: dict[str, StepRun], step: Step) -> None:
        await super().perform(steps, step)
        self._check_lost_nodes()
        self._check_confirmations()

    def _check_lost_nodes(self) -> None:
        for node in self.nodes:
            if (lost_at := self.lost.get(node.id)) is None:
                continue
            require(self.generation(node) < lost_at, f"the lost node {node.id} has a new key")
            for path, generation in self.secrets.items():
                is_leaked = generation >= lost_at and node.entry(to_key(parse(path))) is not None
                require(not is_leaked, f"the lost node {node.id} has {path}")

    def _check_confirmations(self) -> None:
        generations = {node.id: self.generation(node) for node in self.staying()}
        for node in self.staying():
            known = self.files(node).read_known_nodes()
            for other_id, generation in generations.items():
                require(generation >= 0, f"node {other_id} has the key of a thief")
                for key in self.keys[generation + 1 :]:
                    require(
                        not known.has_confirmed(other_id, key.fingerprint),
                        f"node {node.id} counts node {other_id} as confirmed without the key",
                    )

    async def open_all(self) -> None:
        """Change no peer connection, because the nodes must recover without a user."""

    def is_settled(self) -> bool:
        generations = {self.generation(node) for node in self.staying()}
        return generations == {len(self.keys) - 1} and super().is_settled()

    async def heal(self) -> None:
        await super().heal()
        self._check_lost_nodes()
        for node in self.staying():
            known = self.files(node).read_known_nodes()
            unconfirmed = known.unconfirmed_ids(self.keys[-1].fingerprint)
            require(not unconfirmed, f"node {node.id} still waits for {unconfirmed}")
            require(node.removed() == self.lost.keys(), f"node {node.id} removed {node.removed()}")
            usable = [key.key_id for key in Accounts(node.repository).all() if not key.is_revoked]
            require(
                usable == self._root_key_ids[-1:],
                f"node {node.id} accepts the root keys {usable}, not only the last one",
            )


@step("rotate", WHOLE)
async def _rotate(run: Rotating, at: int, lost: int | None) -> None:
    """The owner replaces the signing key, and may declare a node lost."""
    run.rotate(run.node(at), None if lost is None else run.node(lost))


@step("put secret", WHOLE)
async def _put_secret(run: Rotating, at: int) -> None:
    """Somebody writes a new file on a node that is serving."""
    live = run.live(run.node(at))
    if live is not None and live.app is not None and live.key in run.keys:
        path = f"/secret {len(run.secrets)}"
        run.secrets[path] = run.keys.index(live.key)
        await ACTS["put"](run, at, path, 0)


@step("thief rotates", WHOLE)
async def _thief_rotates(run: Rotating, at: int) -> None:
    """A thief rotates too, and tells all nodes. A kept node with the stolen key would follow."""
    thief = run.node(at)
    live = run.live(thief)
    if thief.id not in run.lost or not isinstance(live, RotatingLive):
        return
    if any(run.generation(node) < run.lost[thief.id] for node in run.staying()):
        return
    if rotation := run.begin_rotation(thief, set()):
        for node in run.staying():
            run.as_node(live.place, live.send_notice(node, rotation.notice))


def make_rotating(seed: int) -> Schedule:
    """Return a schedule with up to three rotations among the usual faults."""
    chance = Random(f"rotating {seed}")
    nodes = chance.choice((3, 3, 4))
    maker = WholeMaker(chance, nodes, chance.sample(PATHS, 2))
    weights = WEIGHTS | (PARTS["still"] if chance.random() < 0.3 else {})
    steps: list[Step] = [*maker.ties(chance.choice(("mesh", "star"))), ("pass", _MEETING_S)]
    kept, thieves = list(range(nodes)), []
    for _ in range(chance.choice((1, 2, 2, 3))):
        sender, other = chance.sample(kept, 2)
        steps += maker.some(weights, chance.randrange(6))
        if chance.random() < 0.4:
            steps.append(("crash", chance.choice([node for node in kept if node != sender])))
        if chance.random() < 0.4:
            steps.append(
                ("fuse", chance.choice(kept), chance.randrange(20), chance.random() < 0.5)
            )
        lost = other if len(kept) > 2 and chance.random() < 0.7 else None
        steps += [("start", sender), ("pass", chance.choice((0.1, 3))), ("rotate", sender, lost)]
        if lost is not None:
            kept.remove(lost)
            thieves.append(lost)
        for _ in range(3):
            steps += [("pass", chance.choice((0.5, 2, 10))), ("put secret", chance.choice(kept))]
            steps += maker.some(weights, chance.randrange(4))
        for thief in thieves:
            if chance.random() < 0.4:
                steps += [("start", thief), ("pass", 3), ("thief rotates", thief)]
    return Schedule(seed, nodes, tuple(steps), size="rotation", is_founded=chance.random() < 0.5)
