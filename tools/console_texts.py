"""Collects the console's texts in ``texts/en.json``. ``--check`` reports if it is outdated.

The script also lists sentences that are not passed to ``t`` and therefore cannot be translated.
"""

import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path

STATIC = Path(__file__).parents[1] / "aeorsync/console/static"
DESKTOP_STATIC = Path(__file__).parents[1] / "aeorsync/device/desktop/page/static"
ENGLISH = STATIC / "texts/en.json"
COMMENT = re.compile(r"/\*\*.*?\*/|(?<!\S)// [^\n]*", re.DOTALL)
TEXT = re.compile(r"(?<![\w`$/.-])t`")
COUNTED = re.compile(
    r'(?<![.\w])formatCount\((?:[^()"]|\((?:[^()]|\([^()]*\))*\))*?'
    r', "([a-z ]+)"(?:, "([a-z ]+)")?\)'
)
SENTENCE = re.compile(r'(?<![\w"`})])["`][A-Z][a-z]+ [a-z]+[^"`\n]*')


def template(code: str, at: int) -> tuple[str, int]:
    """Return the template that begins after a backtick, with numbered places, and its end."""
    text, places = "", 0
    while code[at] != "`":
        if code.startswith("${", at):
            at, depth = at + 2, 1
            while depth:
                depth += {"{": 1, "}": -1}.get(code[at], 0)
                at = template(code, at + 1)[1] if code[at] == "`" else at + 1
            text, places = f"{text}{{{places}}}", places + 1
        else:
            size = 1 if code[at] != "\\" else 6 if code[at + 1] == "u" else 2
            sign = code[at : at + size]
            text, at = (
                text + (sign.encode().decode("unicode_escape") if size > 1 else sign),
                at + size,
            )
    return text, at + 1


def texts(code: str) -> Iterator[tuple[str, str | dict[str, str]]]:
    """Yield the texts of a module, each with the key by which it is looked up."""
    for found in TEXT.finditer(code):
        text = template(code, found.end())[0].strip()
        yield text, text
    for one, stated in COUNTED.findall(code):
        many = stated or f"{one}s"
        yield f"{{0}} {one}|{many}", {"one": f"{{0}} {one}", "other": f"{{0}} {many}"}


def main() -> None:
    """Write, or check."""
    paths = sorted([*STATIC.rglob("*.js"), *DESKTOP_STATIC.rglob("*.js")])
    modules = {path: COMMENT.sub("", path.read_text()) for path in paths}
    found = dict(text for code in modules.values() for text in texts(code))
    made = json.dumps(found, ensure_ascii=False, indent=2) + "\n"
    if "--check" not in sys.argv[1:]:
        ENGLISH.write_text(made)
    problems = [
        f"{path.name}: write t`…` around {sentence}"
        for path, code in modules.items()
        for sentence in SENTENCE.findall(code)
    ]
    if ENGLISH.read_text() != made:
        problems.append(f"{ENGLISH.name} is old; run scripts/fix")
    sys.exit("\n".join(problems) or None)


if __name__ == "__main__":
    main()
