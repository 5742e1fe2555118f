"""A save is matched with the version from which it was made."""

import random
import time

import pytest

from aeorsync.core.text_origin import (
    MAX_TEXT_SIZE,
    EditMatch,
    Text,
    find_origin,
    parse_text,
    rebuild_text,
)

PLAN = "Monday: pack\nTuesday: drive\nWednesday: rest\n"
VET = "Call the vet about Rex\n"
LIST = "- [ ] buy bread\n- [x] buy tea\n- [ ] buy rice\n"
COSTS = "day,what,euros\n2027-01-03,food,9\n2027-01-04,rent,700\n"
IMPORT = "from app.models import "
PROSE = "We leave at dawn and take the coast road.\n\nThe ferry is booked.\n\nBring a coat.\n"
PARAGRAPHS = PROSE.removesuffix("\n").split("\n\n")
MOVED = "\n\n".join([*PARAGRAPHS[1:], PARAGRAPHS[0]]) + "\n"


def origin(*versions: str | bytes, save: str | bytes):
    *texts, saved = (
        parse_text(one.encode() if isinstance(one, str) else one) for one in (*versions, save)
    )
    return find_origin(saved, texts)


STALE_SAVES = {
    "another place": (PLAN, VET + PLAN, PLAN + "Thursday: hike\n"),
    "both append": (PLAN, PLAN + VET, PLAN + "Thursday: hike\n"),
    "both append similar lines": (PLAN, PLAN + VET, PLAN + "Call the plumber\n"),
    "both append to a list": (LIST, LIST + "- [ ] buy milk\n", LIST + "- [ ] buy eggs\n"),
    "both begin an item alike": (
        LIST,
        LIST + "- [ ] call the dentist\n",
        LIST + "- [ ] call the plumber\n",
    ),
    "both add two words": (PLAN, PLAN + "buy butter\n", PLAN + "buy jam\n"),
    "both add a row for today": (
        COSTS,
        COSTS + "2027-01-05,food,12\n",
        COSTS + "2027-01-05,fuel,30\n",
    ),
    "both add an import": (
        IMPORT + "Base\n",
        f"{IMPORT}Base\n{IMPORT}User\n",
        f"{IMPORT}Base\n{IMPORT}Order\n",
    ),
    "both add a numbered word": (PLAN, PLAN + "task1\n", PLAN + "task2\n"),
    "both append to a log": ("run 1\n", "run 1\nrun 2\n", "run 1\nrun 3\n"),
    "both add a row of a new kind": (
        COSTS,
        COSTS + "2027-01-05,fuel,12\n",
        COSTS + "2027-01-06,fuel,30\n",
    ),
    "both add a number": (PLAN, PLAN + "17\n", PLAN + "40\n"),
    "both tick an item": (
        LIST,
        LIST.replace("[ ] buy b", "[x] buy b"),
        LIST[:-14] + "[x] buy rice\n",
    ),
    "both continue a paragraph": ("It rains.", "It rains. Take a coat.", "It rains. We stay in."),
    "both start the same section": (
        PLAN,
        PLAN + "# Friday\nSwim in the lake\n",
        PLAN + "# Friday\nVisit an old friend\n",
    ),
    "both fill an empty file": ("", VET, "Thursday: hike\n"),
    "both append and stamp": ("at 1\n" + PLAN, "at 2\n" + PLAN + VET, "at 3\n" + PLAN + "hike\n"),
    "the same words by chance": (
        PLAN,
        PLAN + VET,
        PLAN + "A story about a dog, and the day when we had to Call him\n",
    ),
    "a changed number": (
        "Guests: 10\n" + PLAN,
        "Guests: 12\n" + PLAN,
        "Guests: 10\n" + PLAN + VET,
    ),
    "a number in the only line": ("Guests: 10\n", "Guests: 10\n" + VET, "Guests: 14\n"),
    "moving the item that they ticked": (
        LIST,
        LIST.replace("[ ] buy r", "[x] buy r"),
        "- [ ] buy rice\n" + LIST.removesuffix("- [ ] buy rice\n"),
    ),
    "editing the line that they moved": (
        PLAN + VET,
        VET + PLAN,
        PLAN + VET.replace("Rex", "Max"),
    ),
    "a deleted line": (PLAN + VET, PLAN, PLAN + VET + "Thursday: hike\n"),
    "a moved paragraph": (PROSE, MOVED, PROSE + VET),
    "a word in the same line": (
        PROSE,
        PROSE.replace("dawn", "noon"),
        PROSE.replace("coast", "old"),
    ),
    "a sign in the same line": ("if a < b: go(1)\n", "if a > b: go(1)\n", "if a < b: go(2)\n"),
    "a repeated line": ("ok\nok\n", "ok\nok\nok\n", "start\nok\nok\n"),
    "no spaces": ("明日は雨です。\n", "明日は雨です。傘を持って。\n", "多分、明日は雨です。\n"),
}
TURNS = {
    "adding a line": (PLAN, PLAN + VET, PLAN + VET + "Thursday: hike\n"),
    "ticking their item": (LIST, LIST + "- [ ] milk\n", LIST + "- [x] milk\n"),
    "ticking and adding": (LIST, LIST + "- [ ] milk\n", LIST + "- [x] milk\n- [ ] six eggs\n"),
    "striking out their item": (PLAN, PLAN + "milk\n", PLAN + "~~milk~~\n"),
    "correcting their number": ("Guests: 10\n", "Guests: 12\n", "Guests: 14\n"),
    "correcting their new number": (PLAN, PLAN + "Eggs: 6\n", PLAN + "Eggs: 12\n"),
    "correcting their number after known words": (LIST, LIST + "tea 5\n", LIST + "tea 50\n"),
    "correcting their number in a list": (
        LIST,
        LIST + "- [ ] buy tea 5\n",
        LIST + "- [ ] buy tea 50\n- [ ] eggs\n",
    ),
    "correcting their time": (PLAN, PLAN + "Dinner 19:30\n", PLAN + "Dinner 20:00\n"),
    "correcting what they filled in": ("Budget:\n", "Budget: 500\n", "Budget: 550\n"),
    "correcting their cell": ("a,1,2\n", "a,1,2\nb,30,40\n", "a,1,2\nb,30,41\n"),
    "correcting their typo": (LIST, LIST + "- [ ] buter\n", LIST + "- [ ] butter\n"),
    "capitalizing their word": (LIST, LIST + "- [ ] butter\n", LIST + "- [ ] Butter\n"),
    "shortening their line": (PLAN, PLAN + "buy fresh butter\n", PLAN + "buy butter\n"),
    "changing a name in their sentence": (PLAN, PLAN + VET, PLAN + VET.replace("Rex", "Max")),
    "rewording their line": (PLAN, PLAN + VET, PLAN + "Ask the vet about Rex on Monday\n"),
    "rewriting the line that they changed": (
        PLAN,
        PLAN.replace("pack", "go to the beach with the kids"),
        PLAN.replace("pack", "stay home"),
    ),
    "deleting their line": (PLAN, PLAN + VET, PLAN),
    "deleting most of their lines": (PLAN, PLAN + "milk\neggs\nbread\n", PLAN + "eggs\n"),
    "moving their line": (PLAN, PLAN + "milk\n", "milk\n" + PLAN),
    "moving their line of known words": (LIST, LIST + "buy tea\n", "buy tea\n" + LIST),
    "adding a paragraph after they closed a gap": (
        PROSE,
        PROSE.replace("\n\nBring", "\nBring"),
        PROSE.replace("\n\nBring", "\nBring") + "\n" + VET,
    ),
    "moving paragraphs": (PROSE, PROSE + VET, MOVED + VET),
    "editing what they moved": (PROSE, MOVED, MOVED.replace("coat", "hat")),
    "wrapping lines": (PLAN, PLAN + VET, (PLAN + VET).replace("\n", " ")),
    "adding where they deleted": (LIST + "- [ ] buy milk\n", LIST, LIST + "- [ ] buy eggs\n"),
    "emptying the file": (PLAN, PLAN + VET, ""),
    "replacing everything": ("one\n", "two\nlines\n", "three\n"),
    "no spaces": ("雨です。\n", "雨です。\n会議は三時から。\n", "雨です。\n会議は四時から。\n"),
}
FORMS = {
    "UTF-8": str.encode,
    "CRLF": lambda text: text.replace("\n", "\r\n").encode(),
    "CR": lambda text: text.replace("\n", "\r").encode(),
    "UTF-16": lambda text: text.encode("utf-16"),
    "mark, no last newline": lambda text: text.removesuffix("\n").encode("utf-8-sig"),
}
each_form = pytest.mark.parametrize("encode", FORMS.values(), ids=FORMS)


@each_form
@pytest.mark.parametrize(("earlier", "later", "save"), STALE_SAVES.values(), ids=STALE_SAVES)
def test_a_save_from_the_earlier_version_is_stale(earlier, later, save, encode):
    assert origin(earlier, later, save=encode(save)) == (EditMatch.STALE, 0)
    assert origin(earlier, encode(later), save=save) == (EditMatch.STALE, 0)


@each_form
@pytest.mark.parametrize(("earlier", "later", "save"), TURNS.values(), ids=TURNS)
def test_taking_turns_is_never_stale(earlier, later, save, encode):
    assert origin(earlier, later, save=encode(save)).match is not EditMatch.STALE
    assert origin(earlier, encode(later), save=save).match is not EditMatch.STALE


def match_by_checksums(earlier, later, save):
    later, save = Text(later), Text(save)
    rebuilt = rebuild_text(Text(earlier).checksums, [later, save])
    return find_origin(save, [rebuilt, later]).match


@pytest.mark.parametrize("case", TURNS)
def test_with_checksums_a_turn_is_stale_only_if_both_changed_an_earlier_line(case):
    earlier, later, save = (set(text.splitlines()) for text in TURNS[case])
    is_in_doubt = bool(earlier - later - save) and not later - earlier <= save
    assert (match_by_checksums(*TURNS[case]) is EditMatch.STALE) == is_in_doubt


@pytest.mark.parametrize("case", STALE_SAVES)
def test_checksums_show_a_stale_save(case):
    assert match_by_checksums(*STALE_SAVES[case]) is EditMatch.STALE


def test_a_code_page_matches_unicode():
    later = PLAN + "Käse für Zoë\n"
    assert origin(PLAN, later, save=(later + VET).encode("cp1252")).match is EditMatch.WHOLE


def test_only_a_save_with_all_added_lines_has_the_whole_edit():
    assert origin(PLAN, PLAN + VET, save=PLAN + VET.replace("Rex", "Tom")).match is EditMatch.PART
    assert origin(PLAN + VET, PLAN, save="an export\n").match is EditMatch.TIE
    assert origin(PLAN, PLAN.replace("\n", "\r\n"), save=PLAN + VET).match is EditMatch.TIE


def test_text_that_a_later_edit_restored_proves_nothing():
    versions = PLAN + VET, "milk and eggs\n" + PLAN, "milk and eggs\n" + PLAN + VET
    assert origin(*versions, save=PLAN + VET + "hike\n") == (EditMatch.STALE, 0)


def test_a_save_with_the_newest_edit_may_undo_an_older_one():
    versions = PLAN, VET + PLAN, VET + PLAN + "milk\n"
    assert origin(*versions, save=PLAN + "milk\nand some more for the trip\n").position == 2


@pytest.mark.parametrize("seed", range(20))
def test_a_save_is_traced_to_its_version_among_many(seed):
    source = random.Random(seed)

    def edited(lines, name):
        at = source.randrange(len(lines) + 1)
        words = source.choices(["the", "a", "plan", "rest"], k=source.randrange(4))
        return [*lines[:at], " ".join([*words, name]) + "\n", *lines[at:]]

    versions = [PLAN.splitlines(keepends=True)]
    for number in range(6):
        versions.append(edited(versions[-1], f"Bo{number} wrote{number} this{number}"))
    for position, held in enumerate(versions):
        save = "".join(edited(held, "Ada"))
        assert origin(*map("".join, versions), save=save).position == position


@pytest.mark.parametrize("data", [b"PK\x03\x04\0\0", b"x" * (MAX_TEXT_SIZE + 1)], ids=len)
def test_binary_and_large_files_are_no_text(data):
    assert parse_text(data) is None


@pytest.mark.parametrize("unit", ["\n", "a", "1", "1.", "a b\n", " ", "\u0301", "語", "-"])
def test_the_cost_is_linear_in_the_size(unit):
    def seconds(size):
        text, began = unit * (size // len(unit.encode())), time.thread_time()
        origin(text, text + "x\n", save="y " + text + "z")
        return time.thread_time() - began

    small = 4096
    assert seconds(32 * small) < 200 * max(seconds(small), 0.0005)
