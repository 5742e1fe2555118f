"""Every route with every feature: a short run of the whole-product test, and its own tests."""

from pathlib import Path
from random import Random

import pytest

from tests.support.commands.command_runner import CommandRunner, runner
from tests.support.folders import slices
from tests.support.folders.mounted import skip_without_fuse
from tools.folders.trees import Leaf, Seen
from tools.product.drawing import draw_features
from tools.product.model import ContentRegistry, Model, PublicLink
from tools.product.running import RunResult, coverage_table, run_script, run_seed
from tools.product.scripts import (
    BACKUP_SEED_OFFSET,
    DESKTOP_FEATURES,
    FIRST_DESKTOP_SEED,
    FIRST_FULL_SEED,
    FIRST_MOUNT_SEED,
    FIRST_SYSTEMS_SEED,
    HOME_SEED_OFFSET,
    HOMES,
    ROTATION_SEED_OFFSET,
    SYSTEMS,
    Script,
    shrink,
)

__all__ = ["runner"]

SCRIPTS = sorted((Path(__file__).parent / "product").glob("*.txt"))


def require_invariants(result: RunResult) -> None:
    assert not result.kind, "\n".join([*result.log, result.failure, str(result.script)])


@pytest.mark.parametrize("seed", range(6))
def test_the_four_invariants_hold_for_a_random_script(
    base: Path, runner: CommandRunner, seed: int
) -> None:
    result = run_seed(base / "run", seed, runner=runner)
    require_invariants(result)
    assert result.covered


@pytest.mark.parametrize("seed", [1, FIRST_DESKTOP_SEED + HOME_SEED_OFFSET])
def test_the_four_invariants_hold_with_slices_of_two(
    base: Path, runner: CommandRunner, seed: int
) -> None:
    with slices.of_size(2):
        require_invariants(run_seed(base / "run", seed, runner=runner))


def test_the_four_invariants_hold_with_windows_and_macos_laptops(
    base: Path, runner: CommandRunner
) -> None:
    features = frozenset({*SYSTEMS, "conflicts", "modes", "renames"})
    require_invariants(run_seed(base / "run", FIRST_SYSTEMS_SEED, 30, features, runner=runner))


def test_the_four_invariants_hold_with_merging_pausing_and_subfolders(
    base: Path, runner: CommandRunner
) -> None:
    result = run_seed(
        base / "run", FIRST_DESKTOP_SEED, features=frozenset(DESKTOP_FEATURES), runner=runner
    )
    require_invariants(result)
    assert {feature for _, feature in result.covered} >= {*DESKTOP_FEATURES}


@pytest.mark.parametrize("home", HOMES)
def test_the_four_invariants_hold_in_homes(base: Path, runner: CommandRunner, home: str) -> None:
    features = frozenset({home, "apps", "conflicts", "renames", "restore"})
    seed = FIRST_DESKTOP_SEED + HOME_SEED_OFFSET + HOMES.index(home)
    result = run_seed(base / "run", seed, 30, features, runner=runner)
    require_invariants(result)
    assert any(route == "home" for route, _ in result.covered)


def test_backups_made_during_a_script_pass_verification(base: Path, runner: CommandRunner) -> None:
    features = frozenset({"backup", "conflicts", "purge"})
    seed = FIRST_DESKTOP_SEED + BACKUP_SEED_OFFSET
    result = run_seed(base / "run", seed, 20, features, runner=runner)
    require_invariants(result)
    assert any(step[0] == "back_up_node" for step in result.script.steps)


def test_the_four_invariants_hold_while_changes_overtake_every_cycle(
    base: Path, runner: CommandRunner
) -> None:
    features = frozenset({"peer", "overtaking", "key-rules", "renames", "links", "purge"})
    require_invariants(run_seed(base / "run", FIRST_DESKTOP_SEED, 30, features, runner=runner))


def test_the_four_invariants_hold_through_key_rotations(base: Path, runner: CommandRunner) -> None:
    features = frozenset({"rotation", "conflicts", "links", "renames"})
    seed = FIRST_DESKTOP_SEED + ROTATION_SEED_OFFSET
    result = run_seed(base / "run", seed, 20, features, runner=runner)
    require_invariants(result)
    assert ["rotate_key"] in result.script.steps


def test_the_four_invariants_hold_with_a_mount(base: Path, runner: CommandRunner) -> None:
    skip_without_fuse()
    features = frozenset({"mount", "conflicts", "key-rules", "renames"})
    result = run_seed(base / "run", FIRST_MOUNT_SEED, 30, features, runner=runner)
    require_invariants(result)
    assert any(route == "mount" for route, _ in result.covered)


def test_a_mount_shows_a_recreated_directory_while_a_peer_is_away(
    base: Path, runner: CommandRunner
) -> None:
    skip_without_fuse()
    script = """
        features: mount peer renames
        save library b/notes.txt
        cut
        delete library b
        save library b/plan.txt
    """
    result = run_script(base / "run", Script.parse(script), runner=runner)
    require_invariants(result)
    assert not [line for line in result.log if "reports" in line]


def test_lower_seeds_keep_their_features() -> None:
    seeds = (0, 1, FIRST_FULL_SEED, FIRST_SYSTEMS_SEED - 1)
    assert not any(draw_features(Random(seed), seed) & {*SYSTEMS} for seed in seeds)
    seeds += (FIRST_SYSTEMS_SEED, FIRST_DESKTOP_SEED - 1)
    assert not any(draw_features(Random(seed), seed) & {*DESKTOP_FEATURES} for seed in seeds)
    seeds += (FIRST_DESKTOP_SEED, FIRST_MOUNT_SEED - 1)
    assert not any("mount" in draw_features(Random(seed), seed) for seed in seeds)


@pytest.mark.parametrize("file", SCRIPTS, ids=lambda file: file.stem)
def test_the_four_invariants_hold_for_a_script_that_once_failed(
    base: Path, runner: CommandRunner, file: Path
) -> None:
    script = Script.parse(file.read_text())
    if "mount" in script.features:
        skip_without_fuse()
    require_invariants(run_script(base / "run", script, runner=runner))


# The model


def server(*files: tuple[str, str], copies: dict[str, set[str]] | None = None) -> Seen:
    return Seen({path: Leaf("file", content) for content, path in files}, copies or {}, [])


def test_an_acknowledged_content_must_be_current_or_a_side_of_a_conflict() -> None:
    model = Model()
    model.replace((), [("1", "f"), ("2", "f")])
    assert model.missing(server(("2", "f"))) == {("1", "f")}
    assert model.missing(server(("2", "f"), copies={"f": {"1"}})) == set()


def test_a_content_may_go_once_a_writer_who_read_it_has_replaced_it() -> None:
    model = Model()
    model.replace((), [("1", "f")])
    model.replace([("1", "f")], [("2", "f")])
    assert model.missing(server(("2", "f"))) == set()


def test_a_link_may_serve_its_renamed_directory_but_not_a_new_one_of_the_same_name() -> None:
    link = PublicLink("key", "/s/x", is_directory=True, is_upload=False, paths={"a"})
    model = Model(links=[link])
    link.renamed("a", "b", is_certain=True)
    model.observe(server(("old", "b/f"), ("new", "a/f")))
    assert link.allowed == {"old"}


def test_a_marker_is_found_among_other_bytes() -> None:
    contents = ContentRegistry()
    first, second = contents.new(), contents.new()
    assert len(contents.found_in(b"pack" + first + b"\0" + second)) == 2
    assert contents.found_in(first) != contents.found_in(second)


def test_a_failing_script_is_shrunk_to_the_steps_and_features_that_matter() -> None:
    steps = [["sync", "ada"]] * 9 + [["cut"]] + [["sync", "bob"]] * 9 + [["heal"]]

    def fails(script: Script) -> bool:
        return "peer" in script.features and ["cut"] in script.steps and ["heal"] in script.steps

    shrunk = shrink(Script(frozenset({"peer", "links", "private"}), tuple(steps)), fails)
    assert str(shrunk) == "features: peer\ncut\nheal"
    assert Script.parse(f"# a comment\n{shrunk}") == shrunk


def test_the_coverage_table_counts_pairs_of_route_and_feature() -> None:
    assert coverage_table({("webdav", "links")}).endswith("1 of 273 pairs covered")
