"""A test that asks for ``it`` is played in a simulated cluster that has one file."""

from collections.abc import Awaitable

import pytest

from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import parse, to_key
from aeorsync.storage.maintenance.released import Released
from aeorsync.storage.store.base import PERMIT
from aeorsync.wire.holding import HeldFile
from tests.support.loops import call_test
from tests.support.repositories import put
from tests.tools.simulation.placed import FOLDER, Placed, PlacedNode
from tests.tools.simulation.running import act
from tests.tools.simulation.small import Schedule


class Story:
    """Two of four nodes keep a file that another one has written.

    Attributes:
        run: The cluster.
        writer: It has the file, too, and may drop it.
        keepers: Where it belongs.
    """

    async def begin(self, run: Placed) -> None:
        self.run, self.writer = run, run.placed(0)
        await self.say(2)
        names = (parse(f"/d/{number}") for number in range(1000))
        self.path = next(one for one in names if not self.writer.placement.keeps(to_key(one)))
        self.key = to_key(self.path)
        put(self.writer.repository, self.path, b"a film")
        await self.run.quiet()
        self.content = visible_versions(self.writer.entry(self.key)).winner.content
        self.keepers = [node for node in self.run.up() if node.placement.keeps(self.key)]
        assert len(self.keepers) == 2
        assert all(node.holds(self.content) for node in (self.writer, *self.keepers))

    async def say(self, copies: int | str, zones: tuple[str, ...] = ()) -> None:
        """Say who keeps the folder, and let all nodes hear it; nothing moves yet."""
        said = {"copies": copies, "zones": zones}
        self.run.placed(0).repository.policies.change(FOLDER, said).result(0)
        await self.run.gather()

    async def drops(self) -> bool:
        """Whether the writer drops the file if it collects garbage now."""
        await self.run.collect(self.writer)
        return not self.writer.holds(self.content)

    async def asks(self, node: PlacedNode) -> bool:
        """Whether a node confirms the file."""
        reply = await node.holdings.confirm([HeldFile(self.path, self.content.hash.hex())])
        return reply.held == [0]

    def has(self, released: Released) -> bool:
        """Whether a release of the writer has the file, and is valid."""
        is_valid = released.holds_for(self.writer.placement.digest)
        is_permitted = PERMIT.read(self.writer.disk) == released.permit
        return released.has(self.key, self.content.hash) and is_valid and is_permitted


@pytest.fixture
def it() -> Story:
    return Story()


def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    story = pyfuncitem.funcargs.get("it")

    def simulate(test: Awaitable[None]) -> None:
        async def play(run: Placed) -> None:
            await story.begin(run)
            await test

        act(Schedule(7, 4, (), size="placed"), Placed, play)

    return None if story is None else call_test(pyfuncitem, simulate)
