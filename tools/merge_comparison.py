"""Checks `core.text_merge` on generated edits.

    python -m tools.merge_comparison [CASES [FIRST_SEED]]

Outside notes, whenever aeorsync merges, ``git merge-file`` must merge cleanly to the same text.
Notes are merged more boldly, so `keeps_edits` checks them instead, without the product's diff.
"""

import random
import subprocess
import sys
import tempfile
from codecs import BOM_UTF8
from collections import Counter
from collections.abc import Callable, Iterable
from enum import StrEnum
from pathlib import Path
from typing import Final, NamedTuple

from aeorsync.core.text_merge import merge_texts

NOTE: Final = "note.md"
PROGRAM: Final = "main.c"
_WORDS: Final = "call buy plant water Ada Bob seeds roses Größe 日本 today later the shed".split()  # noqa: SIM905


class Outcome(StrEnum):
    """How the two merges of a case compare."""

    EQUAL = "both merged, same text"
    NEITHER = "neither merged"
    ONLY_GIT = "only git merged"
    BOLD = "only aeorsync merged to this text"
    WRONG = "wrong"


class Case(NamedTuple):
    """An ancestor and two edited versions."""

    base: bytes
    left: bytes
    right: bytes


# Generating cases


def _phrase(rng: random.Random) -> str:
    return " ".join(rng.choices(_WORDS, k=rng.randint(2, 5)))


def _note_block(rng: random.Random) -> list[str]:
    items = [f"- [{rng.choice(' x')}] {_phrase(rng)}" for _ in range(rng.randint(1, 4))]
    heading, paragraph = [f"## {_phrase(rng)}", ""], [f"{_phrase(rng)}.", ""]
    return rng.choice([items, items[:1], [*items, ""], heading, paragraph, ["---", ""], [""]])


def _code_block(rng: random.Random) -> list[str]:
    call = f"    {rng.choice(_WORDS)}({rng.randrange(20)});"
    check = ["    if (failed) {", "        return -1;", "    }"]
    function = [f"int f{rng.randrange(99)}(void)", "{", call, "    return 0;", "}", ""]
    return rng.choice([[call], [call, *check], check, function, ["}"], [""]])


def _repetitive_block(rng: random.Random) -> list[str]:
    return rng.choices(["", "", "a", "b", "c", "done"], k=rng.randint(1, 3))


def _edit(
    rng: random.Random, lines: list[str], block: Callable[[random.Random], list[str]]
) -> list[str]:
    """Return the lines after one change, insertion, deletion, move or duplication."""
    start = rng.choice([0, len(lines), *(rng.randint(0, len(lines)) for _ in range(8))])
    stop = start + rng.choice([1, 1, 1, 2, 4])
    before, chosen, after = lines[:start], lines[start:stop], lines[stop:]
    match rng.choice(
        ["change", "change", "insert", "insert", "replace", "delete", "move", "copy"]
    ):
        case "change":
            return [*before, *(f"{line} {rng.choice(_WORDS)}" for line in chosen), *after]
        case "insert":
            return [*before, *block(rng), *chosen, *after]
        case "replace":
            return [*before, *block(rng), *after]
        case "delete":
            return before + after
        case action:
            rest = lines if action == "copy" else before + after
            to = rng.randint(0, len(rest))
            return rest[:to] + chosen + rest[to:]


def generate_case(seed: int) -> Case:
    """Return a note, a program or a repetitive text, with up to three edits on each side."""
    rng = random.Random(seed)
    block = rng.choice([_note_block, _note_block, _code_block, _repetitive_block])
    base = [line for _ in range(rng.randint(1, 16)) for line in block(rng)]
    shared = _edit(rng, base, block) if rng.random() < 0.1 else base  # both made the same edit
    texts = [base, shared, shared]
    for side in (1, 2):
        for _ in range(rng.choice([1, 1, 2, 3])):
            texts[side] = _edit(rng, texts[side], block)
    usual = [rng.random() < 0.25, rng.random() < 0.15, rng.random() < 0.25]

    def encode(lines: list[str]) -> bytes:
        # Now and then, an editor changes the format of the file.
        has_crlf, has_mark, is_unterminated = (one != (rng.random() < 0.02) for one in usual)
        end = "\r\n" if has_crlf else "\n"
        return BOM_UTF8 * has_mark + (end.join(lines) + end * (not is_unterminated)).encode()

    return Case(*map(encode, texts))


# Checking results


def merge_with_git(case: Case, folder: Path) -> bytes | None:
    """Return git's merge, or None if it reports a conflict."""
    for name, text in case._asdict().items():
        (folder / name).write_bytes(text)
    command = ["git", "merge-file", "--stdout", "left", "base", "right"]
    done = subprocess.run(command, cwd=folder, capture_output=True, check=False)
    assert 0 <= done.returncode < 128, done.stderr
    return None if done.returncode else done.stdout


def _is_subsequence(lines: Iterable[bytes], text: list[bytes]) -> bool:
    remaining = iter(text)
    return all(line in remaining for line in lines)


def keeps_edits(case: Case, merged: bytes) -> bool:
    """Whether a note has each side's new lines in place, and no removed or invented line."""
    base, *sides, result = (text.removeprefix(BOM_UTF8).splitlines() for text in (*case, merged))
    added = [{*side} - {*base, b""} for side in sides]
    common = set(base).intersection(*sides)
    unique = {line for line in common if all(one.count(line) == 1 for one in (base, *sides))}

    def old_lines(side: list[bytes]) -> list[bytes]:
        has_new_blanks = side.count(b"") > base.count(b"")
        return [line for line in side if line in base and (line or not has_new_blanks)]

    # A side may have moved or copied a line that the other side removed.
    rearranged = [side for side in sides if not _is_subsequence(old_lines(side), base)]
    removed = (set(base) - common).difference(*rearranged)
    if any(side.count(b"") > base.count(b"") for side in sides):
        removed.discard(b"")
    # Otherwise, the unique lines fix the place of every new line.
    anchors = set() if rearranged else unique - {b""}
    return (
        set(result) <= {*sides[0], *sides[1]}
        and set(result) >= {*added[0], *added[1], *unique} - {b""}
        and all(
            _is_subsequence((line for line in side if line in own or line in anchors), result)
            and all(result.count(line) == side.count(line) for line in own)
            for side, own in zip(sides, (added[0] - added[1], added[1] - added[0]), strict=True)
        )
        and all(result.count(line) == 1 for line in anchors)
        and (sides[0] != sides[1] or result == sides[0])
        and removed.isdisjoint(result)
    )


def classify(case: Case, path: str, folder: Path) -> Outcome:
    """Compare the merge of a case with git's."""
    ours = merge_texts(case.base, [case.left, case.right], path=path)
    theirs = merge_with_git(case, folder)
    if not isinstance(ours, bytes):
        return Outcome.NEITHER if theirs is None else Outcome.ONLY_GIT
    if ours == theirs:
        return Outcome.EQUAL
    return Outcome.BOLD if path == NOTE and keeps_edits(case, ours) else Outcome.WRONG


def compare(seeds: Iterable[int], path: str, folder: Path) -> dict[int, Outcome]:
    """Return the outcome for each seed."""
    return {seed: classify(generate_case(seed), path, folder) for seed in seeds}


def main(cases: int = 20_000, first_seed: int = 0) -> int:
    """Print how often each outcome occurred. Fail if a merge is wrong."""
    is_wrong = False
    for path in (PROGRAM, NOTE):
        with tempfile.TemporaryDirectory() as folder:
            outcomes = compare(range(first_seed, first_seed + cases), path, Path(folder))
        for outcome, count in Counter(outcomes.values()).items():
            examples = [seed for seed, found in outcomes.items() if found is outcome][:5]
            sys.stdout.write(f"{path:8}{count:8}  {outcome:36}  first seeds: {examples}\n")
            is_wrong |= outcome is Outcome.WRONG
    return int(is_wrong)


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
