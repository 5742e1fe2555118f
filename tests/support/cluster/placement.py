"""Scenarios for placement rules."""

from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import parse, to_key
from aeorsync.node.storage.maintenance.droppable_files import DroppableFiles
from aeorsync.node.storage.store.base import EVICTION_PERMIT
from aeorsync.wire.holdings import HeldFile
from tests.support.storage.repositories import put
from tools.simulation.placed import FOLDER, Placed, PlacedNode


class Story:
    """A four-node cluster in which two nodes store a file that a third node wrote.

    Attributes:
        run: The cluster.
        writer: The node that wrote the file. It has a surplus copy that it may drop.
        keepers: The nodes that the file is placed on.
    """

    async def begin(self, run: Placed) -> None:
        self.run, self.writer = run, run.placed(0)
        await self.say(2)
        names = (parse(f"/d/{number}") for number in range(1000))
        self.path = next(
            one for one in names if not self.writer.placement.is_placed_here(to_key(one))
        )
        self.key = to_key(self.path)
        put(self.writer.repository, self.path, b"a film")
        await self.run.quiet()
        self.content = visible_versions(self.writer.entry(self.key)).winner.content
        self.keepers = [node for node in self.run.up() if node.placement.is_placed_here(self.key)]
        assert len(self.keepers) == 2
        assert all(node.holds(self.content) for node in (self.writer, *self.keepers))

    async def say(self, copies: int | str, zones: tuple[str, ...] = ()) -> None:
        """Set and replicate the folder's placement policy, without moving any data."""
        said = {"copies": copies, "zones": zones}
        self.run.placed(0).repository.policies.update(FOLDER, said).result(0)
        await self.run.gather()

    async def drops(self) -> bool:
        """Collect garbage on the writer and return whether it dropped the file."""
        await self.run.collect(self.writer)
        return not self.writer.holds(self.content)

    async def asks(self, node: PlacedNode) -> bool:
        """Return whether a node confirms that it holds the file."""
        reply = await node.holdings.confirm_stored_files(
            [HeldFile(self.path, self.content.hash.hex())]
        )
        return reply.held == [0]

    def has(self, released: DroppableFiles) -> bool:
        """Return whether a release by the writer is valid and includes the file."""
        is_valid = released.is_valid_for(self.writer.placement.digest)
        is_permitted = EVICTION_PERMIT.read(self.writer.disk) == released.permit
        return released.has(self.key, self.content.hash) and is_valid and is_permitted
