"""Follows the recipes of `docs/away-from-home.md` on the machines of the test bed.

A recipe consists of the commands and files under a heading, in order:

    nas$ COMMAND                               runs on the machine ``nas``
    nas$ COMMAND    # keeps running            runs in the background
    nas$ COMMAND    # prints WORD              its output replaces WORD in later steps
    nas$ COMMAND    # prints CODE, then waits  both, for the code of an invitation
    # nas: PATH                                begins a fenced block: writes that file
"""

import re
from typing import Final

from tests.support.networks.internet import Internet
from tests.support.networks.programs import ROOT

PAGE: Final = ROOT / "docs/away-from-home.md"
_STEP: Final = re.compile(
    r"^```\w*\n(?P<text># (?P<owner>\w+): (?P<path>\S+)\n(?s:.*?))^```"
    r"|^    (?P<host>\w+)\$ (?P<command>(?:.*\\\n)*.*?)(?: +# (?P<comment>.*))?$",
    re.MULTILINE,
)
_CODE: Final = re.compile(r"--join-token (\S+)\n")


def section(heading: str) -> str:
    """Return the text between a heading and the next one."""
    _, text = re.split(rf"^##+ {re.escape(heading)}\n", PAGE.read_text(), flags=re.MULTILINE)
    return text.partition("\n##")[0]


class Recipe:
    """The remaining steps under a heading.

    Attributes:
        jobs: The ids of the commands that keep running, by machine name.
        output: The output of the last command.
    """

    def __init__(self, internet: Internet, heading: str, **words: str) -> None:
        self.jobs: dict[str, int] = {}
        self.output = ""
        self._internet = internet
        self._words = words
        self._steps = list(_STEP.finditer(section(heading)))
        assert self._steps

    def follow(self, *, until: str | None = None) -> None:
        """Perform the remaining steps, or those before the first one that contains a text."""
        while self._steps and not (until and until in self._steps[0][0]):
            step = self._steps.pop(0)
            if step["path"]:
                self._internet.machines[step["owner"]].write(
                    step["path"], self._fill(step["text"])
                )
            else:
                self._run(step["host"], self._fill(step["command"]), step["comment"] or "")
        assert until is None or self._steps, f"no step contains {until}"

    def _run(self, host: str, command: str, comment: str) -> None:
        machine = self._internet.machines[host]
        if comment == "keeps running":
            self.jobs[host] = machine.start(command, "terminal")
            return
        if comment == "prints CODE, then waits":
            machine.start(command, "invite")
            machine.wait_until(lambda: _CODE.search(machine.log("invite")))
            self._words["CODE"] = _CODE.findall(machine.log("invite"))[0]
            return
        done = machine.run(f"set -o pipefail; {command}" if "|" in command else command)
        self.output = done.stdout + done.stderr
        if comment.startswith("prints "):
            self._words[comment.removeprefix("prints ")] = done.stdout.strip()

    def _fill(self, text: str) -> str:
        return re.sub(r"\b[A-Z_]+\b", lambda word: self._words.get(word[0], word[0]), text)
