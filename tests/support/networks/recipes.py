"""Follows the recipes of the manual on the machines of the test bed.

A recipe consists of the commands and files under a heading, in order:

    nas$ COMMAND                               runs on the machine ``nas``
    nas$ COMMAND    # keeps running            runs in the background
    nas$ COMMAND    # prints WORD              its output replaces WORD in later steps
    nas$ COMMAND    # prints CODE, then waits  both, for the code of an invitation
    nas$ COMMAND    # asks for WORD            reads that word from standard input
    # nas: PATH                                begins a fenced block: writes that file
"""

import re
import shlex
from typing import Final

from tests.support.networks.internet import Internet
from tests.support.networks.programs import ROOT

_STEP: Final = re.compile(
    r"^```\w*\n(?P<text># (?P<owner>\w+): (?P<path>\S+)\n(?s:.*?))^```"
    r"|^    (?P<host>\w+)\$ (?P<command>(?:.*\\\n)*.*?)(?: +# (?P<comment>.*))?$",
    re.MULTILINE,
)
_CODE: Final = re.compile(r" (\d+-[a-z]+-[a-z]+)\s")


def section(heading: str, page: str = "away-from-home.md") -> str:
    """Return the text between a heading and the next one."""
    manual = (ROOT / "docs/guide" / page).read_text()
    _, text = re.split(rf"^#+ {re.escape(heading)}\n", manual, flags=re.MULTILINE)
    return text.partition("\n##")[0]


class Recipe:
    """The remaining steps under a heading.

    Attributes:
        jobs: The ids of the commands that keep running, by machine name.
        output: The output of the last command.
        transcript: The output of all commands.
        words: What replaces the words in capitals.
    """

    def __init__(
        self, internet: Internet, heading: str, page: str = "away-from-home.md", **words: str
    ) -> None:
        self.jobs: dict[str, int] = {}
        self.output = self.transcript = ""
        self._internet = internet
        self.words = words
        self._steps = list(_STEP.finditer(section(heading, page)))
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
            machine.path(".logs/invite").unlink(missing_ok=True)
            machine.start(command, "invite")
            machine.wait_until(lambda: _CODE.search(machine.log("invite")))
            self.words["CODE"] = _CODE.findall(machine.log("invite"))[0]
            self.transcript += machine.log("invite")
            return
        if comment.startswith("asks for "):
            command = f"echo {shlex.quote(self.words[comment.rsplit(maxsplit=1)[-1]])} | {command}"
        done = machine.run(f"set -o pipefail; {command}" if "|" in command else command)
        self.output = done.stdout + done.stderr
        self.transcript += self.output
        if comment.startswith("prints "):
            self.words[comment.removeprefix("prints ")] = done.stdout.strip()

    def _fill(self, text: str) -> str:
        return re.sub(r"\b[A-Z_]+\b", lambda word: self.words.get(word[0], word[0]), text)
