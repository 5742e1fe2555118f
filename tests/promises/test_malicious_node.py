"""A malicious node drops, swaps, mixes, rolls back and resurrects private files.

Two trusted devices that are in sync and one new device check the result.
"""

import random

import pytest

from aeorsync import AsyncClient
from aeorsync.device.folder.guard.holds import release_forged
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.observe import forgeries
from aeorsync.runtime import randomness
from aeorsync.wire.sync import VersionStatusReply
from tests.support.folders.synced_folders import RandomEditModel, tree
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, pair
from tests.support.private.folders import YEAR_MS, PrivateFolderSetup, SkewedClock, forged_paths
from tools.crashes.stories import scratch
from tools.length import TIMES

SEEDS = range(TIMES)
PATHS = ("a.txt", "b.bin", "d/c.txt", "d/e/" + "long" * 60, "d/f.bin", "g", "h", "i/j")
pytestmark = pytest.mark.usefixtures("one_thread")


@pytest.fixture(scope="module")
def node():
    with scratch() as folder, NodeProcess(folder / "a") as made:
        yield made


@pytest.fixture
def nodes(base):
    with pair(base) as both:
        yield both


@pytest.fixture(autouse=True)
def _seeded(monkeypatch, request):
    if "honest" not in request.node.name:  # only that test has a lagging node
        monkeypatch.setattr(forgeries, "RECHECK_DELAY_S", 0)
    with randomness.use_random_source(random.Random(request.node.name)):
        yield


class Operator:
    """A node operator who saves every version ever stored and uses them in attacks.

    Each attack returns two sets of paths: those that an up-to-date device must report as forged,
    and those that a new device must.
    """

    def __init__(self, diary: PrivateFolderSetup, seed: int) -> None:
        self.diary, self.random = diary, random.Random(seed)
        self.a, self.b = diary.add_device(), diary.add_device(clock=SkewedClock(-YEAR_MS))
        self.past = {path: [] for path in PATHS}
        self.began = dict.fromkeys(PATHS, 0)  # index in `past` where the current file began
        self.has_notes = True
        self.written = {path: set() for path in PATHS}

    def write(self, path: str) -> None:
        who, other = self.random.sample((self.a, self.b), 2)
        data = self.random.randbytes(400_000 if path.endswith(".bin") else 20)
        (who.path / path).parent.mkdir(parents=True, exist_ok=True)
        (who.path / path).write_bytes(data)
        self.written[path].add(data)
        assert not who.sync().problems
        assert not other.sync().problems
        self.past[path].append(self.diary.chunks(path))

    def delete(self, path: str) -> list[list[bytes]]:
        """Delete a file, and return the versions that a device now knows to be deleted."""
        who, other = self.random.sample((self.a, self.b), 2)
        (who.path / path).unlink()
        assert not who.sync().problems
        assert not other.sync().problems
        assert not (other.path / path).exists()
        # Only the deletion records cover files that had this path before the last one.
        known = self.past[path][0 if self.has_notes else self.began[path] :]
        self.began[path] = len(self.past[path])
        return known

    def drop(self, path, _):
        self.diary.drop(path)
        return {path}, set()

    def swap(self, path, other):
        ours, theirs = self.diary.chunks(path), self.diary.chunks(other)
        self.diary.put(path, theirs)
        self.diary.put(other, ours)
        return {path, other}, {path, other}

    def mix(self, path, other):
        seal, *pieces = self.diary.chunks(path)
        foreign = self.random.choice(self.past[other])[1:]
        self.diary.put(path, [seal, *self.random.choice((foreign, pieces[:-1], pieces * 2))])
        return {path}, {path}

    def invent(self, path, _):
        self.diary.put(path, [], *self.random.choice(([], [self.random.randbytes(300)])))
        return {path}, {path}

    def roll_back(self, path, _):
        self.write(path)
        self.diary.put(path, self.random.choice(self.past[path][self.began[path] : -1]))
        return {path}, set()

    def bring_back(self, path, _):
        self.diary.put(path, self.random.choice(self.delete(path)))
        return {path}, {path}

    def bring_back_without_notes(self, path, _):
        self.has_notes = False
        versions = self.delete(path)
        self.diary.remove_deletion_records()
        self.diary.put(path, self.random.choice(versions))
        return {path}, set()

    def replay_deletion(self, path, _):
        self.delete(path)
        self.write(path)
        self.diary.drop(path)
        return {path}, set()

    def make_folder(self, path, _):
        self.diary.drop(path)
        self.diary.call(lambda client: client.mkdir(self.diary.encrypted_path(path)))
        return {path}, set()


ATTACKS = [
    Operator.drop,
    Operator.swap,
    Operator.mix,
    Operator.invent,
    Operator.roll_back,
    Operator.bring_back,
    Operator.bring_back_without_notes,
    Operator.replay_deletion,
    Operator.make_folder,
]


def files(home):
    return {path: state for path, state in tree(home.path).items() if state[0] != "folder"}


@pytest.mark.parametrize("seed", SEEDS)
def test_tampering_without_the_key_is_detected_with_no_false_alarms(node, base, seed):
    diary = PrivateFolderSetup(node, f"/malice{seed}", base)
    operator = Operator(diary, seed)
    a, b, draw = operator.a, operator.b, operator.random
    for attack in draw.sample(ATTACKS, len(ATTACKS)):
        path, other, honest = draw.sample(PATHS, 3)
        for one in (path, other):
            if not (a.path / one).exists() or draw.random() < 0.3:
                operator.write(one)
        known, anew = attack(operator, path, other)
        case = attack.__name__, path, other

        # Local files are kept, and the other files still sync.
        before = files(a)
        a.write(honest, f"{draw.random()}")
        operator.written[honest].add((a.path / honest).read_bytes())
        assert forged_paths(a.sync()) == known, case
        assert forged_paths(b.sync()) == known, case
        operator.past[honest].append(diary.chunks(honest))
        assert files(b) == files(a) == {**before, honest: files(a)[honest]}, case

        # A new device gets only content once written to that path. Its state code shows any
        # difference.
        new = diary.add_device()
        assert forged_paths(new.sync()) == anew, case
        assert all(state[1][0] in operator.written[at] for at, state in files(new).items()), case
        assert (diary.state_code(new) == diary.state_code(a)) == (files(new) == files(a)), case

        # One device repairs the folder for all.
        before = files(a)
        with Ledger(draw.choice((a, b)).ledger) as ledger:
            assert release_forged(ledger) == len(known)
        for home in (a, b):
            home.sync()
        for home in (a, b, new):
            assert not home.sync().problems, case
            assert files(home) == before, case
        assert diary.state_code(a) == diary.state_code(b) == diary.state_code(new)


@pytest.mark.parametrize("lie", ["stands", "late", "hidden", "unseen"])
@pytest.mark.parametrize("attack", [Operator.drop, Operator.roll_back, Operator.bring_back])
def test_node_cannot_change_files_unnoticed_by_lying_about_seen_versions(
    node, base, monkeypatch, attack, lie
):
    operator = Operator(PrivateFolderSetup(node, f"/lie-{lie}-{attack.__name__}", base), 0)
    operator.write("g")
    operator.write("h")
    attack(operator, "g", "h")
    before = files(operator.a)

    async def seen(_, versions):
        return VersionStatusReply(
            **{"stands": [], "past": [], **({lie: [*versions]} if lie != "unseen" else {})}
        )

    monkeypatch.setattr(AsyncClient, "version_status", seen)
    for _ in range(2):
        operator.a.sync()
    assert all(state in files(operator.a).values() for state in before.values())
    # At worst, the node can present an old version as one side of a conflict.
    assert files(operator.a) == before or operator.a.status().conflicts


class Lagging(RandomEditModel):
    """Users on two nodes, which are known to be in sync only during `sync_until_stable`."""

    def __init__(self, people, seed, nodes):
        super().__init__(people, seed)
        self.nodes = nodes

    def sync(self, who):
        outcome = who.sync()
        self._log_action(who, f"sync {outcome}")
        assert not forged_paths(outcome)

    def sync_until_stable(self):
        for _ in range(10):
            outcomes = []
            for who in self.people:
                await_idle(*self.nodes)
                outcomes.append(who.sync())
                assert not forged_paths(outcomes[-1]), outcomes[-1]
            if not any(outcome.changes or outcome.failures for outcome in outcomes):
                return
        raise AssertionError(f"it never settles: {outcomes}")


@pytest.mark.parametrize("seed", SEEDS)
def test_honest_nodes_are_never_reported_as_forging_despite_clock_skew(nodes, base, seed):
    diary = PrivateFolderSetup(nodes[0], f"/honest{seed}", base)
    await_idle(*nodes)
    clocks = SkewedClock(0), SkewedClock(50 * YEAR_MS), SkewedClock(-YEAR_MS)
    people = [diary.add_device(nodes[n % 2], clock) for n, clock in enumerate(clocks)]
    model = Lagging(people, seed, nodes)
    try:
        for _ in range(3):
            for _ in range(25):
                model.step()
            model.sync_until_stable()
            model.check_edits()
            model.random.choice(clocks).ms -= YEAR_MS
            new = diary.add_device(nodes[1])
            assert not new.sync().problems
            assert diary.state_code(new) == diary.state_code(people[0])
    except AssertionError:
        print("\n".join(model.log))  # noqa: T201  # the steps before the failure
        raise
