"""The model that checks long runs detects lost, foreign and resurrected content."""

import random
from pathlib import Path

from tools.folders.actors import Editor
from tools.folders.model import Model
from tools.folders.trees import Leaf, Seen, digest, original_of

A, B, C = (digest(body) for body in (b"a", b"b", b"c"))


def seen(*files: tuple[str, str], copies: dict[str, set[str]] | None = None) -> Seen:
    return Seen({path: Leaf("file", content) for path, content in files}, copies or {}, [])


def test_the_model_reports_lost_content_and_foreign_bytes_or_paths() -> None:
    model = Model()
    model.born(A, "x")
    assert model.wrong(seen(("x", A), ("y", C))) == [f"foreign bytes: {C} at y"]
    assert model.wrong(seen(("x", A), ("y", A))) == [f"foreign path: {A} at y"]
    model.born(B, "x")
    assert model.wrong(seen(("x", A))) == [f"lost: {B} of x"]
    assert model.wrong(seen(("x", A), copies={"x": {B}})) == []


def test_overwritten_content_may_be_missing_and_must_not_be_resurrected() -> None:
    model = Model()
    model.born(A, "x")
    model.ended(A, "x")
    model.born(B, "x")
    assert model.wrong(seen(("x", B))) == []
    assert f"resurrected: {A} at x" in model.wrong(seen(("x", A)))
    # The user who removed it may not have seen the other version of a conflict.
    assert model.wrong(seen(("x", B), copies={"x": {A}})) == []
    model.born(A, "x")  # restored content is treated like its original version
    assert model.wrong(seen(("x", B))) == model.wrong(seen(("x", A), copies={"x": {B}})) == []


def test_a_file_arriving_in_a_just_deleted_directory_may_or_may_not_return(
    tmp_path: Path,
) -> None:
    (tmp_path / "f0").mkdir()
    model = Model()
    editor = Editor(tmp_path / "f0", "d", model, random.Random(1))
    editor.write("d/e/x")
    editor.delete_folder()
    (gone,) = (tmp_path / "f0.aside").glob("gone*")
    (gone / "late").write_bytes(b"a")
    model.born(A, "d/e/late")
    editor.swept()
    assert model.wrong(seen(("d/e/late", A))) == model.wrong(seen()) == []


def test_files_in_a_renamed_directory_are_expected_under_the_new_name() -> None:
    model = Model()
    model.born(A, "d/x")
    model.moved("ada", "d", "e")
    model.moved("ada", "e", "f/g")
    assert model.wrong(seen(("f/g/x", A))) == []
    assert model.wrong(seen(("f/x", A))) == [f"foreign path: {A} at f/x"]


def test_a_directory_may_take_the_name_of_its_former_parent() -> None:
    model = Model()
    model.born(A, "d/e/x")
    model.moved("ada", "d/e", "f")
    model.moved("ada", "f", "d")
    assert model.wrong(seen(("d/x", A))) == []
    assert model.wrong(seen(("d/y", A))) == [f"foreign path: {A} at d/y"]


def test_the_history_of_an_error_lists_only_actions_on_that_content() -> None:
    model = Model()
    model.note("f0", f"write x {A}")
    model.note("f1", f"write y {B}")
    (line,) = model.story_of(f"lost: {A} of x")
    assert line.endswith(f"f0 write x {A}")


def test_the_history_of_content_includes_its_creation_and_removal() -> None:
    model = Model()
    model.born(A, "d/x")
    model.born(B, "d/y")
    model.ended(A, "d/x")
    story = model.story_of(f"resurrected: {A} at d/x")
    assert [line.split()[1] for line in story] == ["written:", "ended:"]


def test_a_conflict_copy_that_became_a_file_may_have_its_own_copies() -> None:
    model = Model()
    copy = "x (conflict 6aaa 2026-12-18 17-27-06) 2"
    model.born(A, original_of(copy))
    model.born(B, original_of(copy))
    assert model.wrong(seen((copy, A), copies={copy: {B}})) == []


def test_an_edit_may_follow_another_rename_of_its_folder_only_in_the_same_round() -> None:
    model = Model()
    model.moved("ada", "old", "mine")
    model.born(A, "mine/x")
    model.moved("bob", "old", "theirs")
    assert model.wrong(seen(("theirs/x", A))) == []
    model.moved("bob", "old", "later")
    assert model.wrong(seen(("later/x", A))) == [f"foreign path: {A} at later/x"]


def test_an_edit_may_follow_another_rename_of_its_file() -> None:
    model = Model()
    model.moved("ada", "old", "mine")
    model.born(A, "mine")
    model.moved("bob", "old", "theirs")
    assert model.wrong(seen(("theirs", A))) == []


def test_content_does_not_follow_the_next_file_that_has_its_old_name() -> None:
    model = Model()
    model.moved("ada", "old", "first")
    model.born(A, "first")
    model.moved("ada", "old", "second")
    assert model.wrong(seen(("second", A))) == [f"foreign path: {A} at second"]


def test_an_edit_in_a_renamed_folder_may_follow_another_rename_of_its_subfolder() -> None:
    model = Model()
    model.born(A, "src/lib/x")
    for folder, source, target, new_path in (
        ("ada", "src", "mine", "mine/lib/x"),
        ("bob", "src/lib", "theirs", "theirs/x"),
    ):
        model.moved(folder, source, target)
        model.ended(A, "src/lib/x")
        model.born(A, new_path)
        model.carried(A, "src/lib/x", new_path)
    assert model.wrong(seen()) == [f"lost: {A} of mine/lib/x", f"lost: {A} of theirs/x"]
    model.ended(A, "mine/lib/x")
    model.born(B, "mine/lib/x")
    assert model.wrong(seen(("theirs/x", B))) == []
    assert model.wrong(seen(("theirs/x", A))) == [f"lost: {B} of mine/lib/x"]


def test_only_an_entry_in_the_way_of_a_rename_may_get_a_number() -> None:
    model = Model()
    model.born(A, "x")
    assert model.wrong(seen(("x (2)", A))) == [f"foreign path: {A} at x (2)"]
    model.moved("ada", "y", "x")
    assert model.wrong(seen(("x (2)", A))) == []
