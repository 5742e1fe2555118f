"""Follows the commands of the Guide on the machines of the test bed.

A recipe consists of the commands and files under a heading, or on a whole page, in order:

    COMMAND                                    runs on the reader's machine
    nas$ COMMAND                               runs on the machine ``nas``
    nas$ COMMAND    # keeps running            runs in the background
    nas$ COMMAND    # prints WORD              its output replaces WORD in later steps
    nas$ COMMAND    # prints CODE, then waits  both, for the code of an invitation
    nas$ COMMAND    # asks for WORD            reads that word from standard input
    # nas: PATH                                begins a fenced block: writes that file

In a block with prompts, the other lines are output. Fenced ``text`` and ``toml`` blocks have no
commands.
"""

import re
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from tests.support.networks.internet import Internet
from tests.support.networks.machine import PLAIN_AEORSYNC, Machine
from tests.support.networks.programs import ROOT
from tests.support.networks.window import Window
from tests.support.nodes.processes import wait_until

NOT_RUN: Final = {
    r"winget |brew ": "the program is not available here",
    r"sudo apt ": "it would change the real machine",
    r"\./scripts/start$": "it installs from the network; a recipe runs `aeorsync start`",
    r"\./scripts/test\b": "it is this test suite",
    r"uv tool |pipx ": "it installs from the network; see tests/windows and the wheel's tests",
}
"""The reason why no recipe runs a command, by a pattern for its beginning."""

_BLOCK: Final = re.compile(
    r"^```(?P<language>\w*)\n(?P<fenced>(?s:.*?))^```|(?<=\n\n)(?P<indented>(?:    .*\n)+)",
    re.MULTILINE,
)
_FILE_HEADER: Final = re.compile(r"# (?:(?P<host>\w+): )?(?P<path>[~/]\S+)\n")
_LINE: Final = re.compile(
    r"^ *(?P<prompt>(?P<host>\w*)\$ )?(?P<command>\S(?:.*\\\n)*.*?)(?: +# (?P<comment>.*))?$",
    re.MULTILINE,
)
_PLACEHOLDER: Final = re.compile(r"\b[A-Z_]+\b|7-river-lamp")
_CODE: Final = re.compile(r" (\d+-[a-z]+-[a-z]+)\s")


@dataclass(frozen=True)
class Step:
    """A command, or the content of the file ``path``. Without a host, it is the reader's."""

    text: str
    host: str | None = None
    comment: str = ""
    path: str | None = None

    @property
    def is_exempt(self) -> bool:
        """Whether `NOT_RUN` lists the command."""
        return any(re.match(pattern, self.text) for pattern in NOT_RUN)


def parse_steps(text: str) -> Iterator[Step]:
    """Yield the commands and files in the code blocks of a text."""
    for block in _BLOCK.finditer(text):
        if header := _FILE_HEADER.match(block["fenced"] or ""):
            yield Step(block["fenced"], header["host"], path=header["path"])
        elif block["language"] not in {"text", "toml"}:
            lines = list(_LINE.finditer(block["fenced"] or block["indented"]))
            for line in [line for line in lines if line["prompt"]] or lines:
                yield Step(line["command"], line["host"], line["comment"] or "")


def section(heading: str | None, page: str = "away-from-home.md") -> str:
    """Return the text between a heading and the next one, or the whole page for None."""
    manual = (ROOT / "docs/guide" / page).read_text()
    if heading is None:
        return manual
    _, text = re.split(rf"^#+ {re.escape(heading)}\n", manual, flags=re.MULTILINE)
    return "\n" + text.partition("\n##")[0]


class Recipe:
    """The steps under a heading, or on a whole page. A test must perform all of them.

    ``reader`` is the machine for the commands without a prompt. With a reader, plain ``aeorsync``
    commands run in a terminal, where `replies` answers their questions.

    Attributes:
        remaining: The steps that have not been performed.
        jobs: The ids of the commands that keep running, by machine name.
        output: The output of the last command.
        transcript: The output of all commands.
        words: What replaces the words in capitals, and the example code ``7-river-lamp``.
        folder: The reader's working directory.
        replies: What the reader types at each prompt, by a part of that prompt.
    """

    def __init__(
        self,
        internet: Internet,
        heading: str | None = None,
        page: str = "away-from-home.md",
        reader: Machine | None = None,
        words: Mapping[str, str] | None = None,
    ) -> None:
        self.jobs: dict[str, int] = {}
        self.output = self.transcript = ""
        self.words = dict(words or {})
        self.replies = {"[y/N]": "y", " free]": ""}
        self._internet = internet
        self._reader = reader
        self.folder = "~/"
        self._text = section(heading, page)
        self.remaining = [step for step in parse_steps(self._text) if not step.is_exempt]
        internet.recipes.append(self)

    def follow(self, *, until: str | None = None) -> None:
        """Perform the remaining steps, or those before the first one that contains a text."""
        while self.remaining and not (until and until in self.remaining[0].text):
            self._perform(self.remaining.pop(0))
        assert until is None or self.remaining, f"no step contains {until}"

    def take(self, text: str) -> Step:
        """Perform the steps before the one that contains a text. The caller performs that one."""
        self.follow(until=text)
        return self.remaining.pop(0)

    def run(self, text: str, *, code: int = 0) -> str:
        """Perform the steps up to the one that contains a text, and return that one's output."""
        self._perform(self.take(text), code)
        return self.output

    def await_success(self, text: str) -> str:
        """Like `run`, for a status command, which exits with 0 only between sync passes."""
        step = self.take(text)

        def succeeds() -> bool:
            window = self._open_window(step)
            code = window.wait()
            self.output = window.output
            return code == 0

        self._machine(step).wait_until(succeeds)
        self.transcript += self.output
        return self.output

    def start(self, text: str) -> Window:
        """Like `run`, but leave the last command running in its terminal."""
        return self._open_window(self.take(text))

    def invite(self, text: str) -> Window:
        """Like `start`, and wait until the command shows a code, which later steps then use."""
        window = self.start(text)
        try:
            wait_until(lambda: _CODE.search(window.output))
        except TimeoutError as error:
            error.add_note(window.output)
            raise
        self.words["CODE"] = self.words["7-river-lamp"] = _CODE.findall(window.output)[0]
        return window

    def inline(self, text: str) -> str:
        """Return the first command in a table or a sentence that contains a text."""
        spans = re.findall(r"`([^`]+)`", _BLOCK.sub("", self._text))
        return self._fill(next(span for span in spans if text in span))

    def run_inline(self, text: str, host: str | None = None, *, code: int = 0) -> str:
        """Run the command that `inline` returns, and return its output."""
        self._perform(Step(self.inline(text), host), code)
        return self.output

    def _machine(self, step: Step) -> Machine:
        machine = self._internet.machines[step.host] if step.host else self._reader
        assert machine is not None, f"{step.text} names no machine"
        return machine

    def _open_window(self, step: Step) -> Window:
        return self._machine(step).open_window(self._fill(step.text), self.replies, self.folder)

    def _perform(self, step: Step, code: int = 0) -> None:
        machine, command = self._machine(step), self._fill(step.text)
        if step.path:
            machine.write(step.path, command)
        elif command.startswith("cd "):
            self.folder = command.removeprefix("cd ")
        elif step.comment == "keeps running":
            self.jobs[machine.name] = machine.start(command, "terminal")
        elif step.comment == "prints CODE, then waits":
            machine.path(".logs/invite").unlink(missing_ok=True)
            machine.start(command, "invite")
            machine.wait_until(lambda: _CODE.search(machine.log("invite")))
            self.words["CODE"] = _CODE.findall(machine.log("invite"))[0]
            self.transcript += machine.log("invite")
        elif self._reader and PLAIN_AEORSYNC.fullmatch(command):
            window = self._open_window(step)
            assert window.wait() == code, f"{machine.name}$ {command}\n{window.output}"
            self.output = window.output
            self.transcript += self.output
        else:
            self._run_in_shell(step, code)

    def _run_in_shell(self, step: Step, code: int) -> None:
        command = self._fill(step.text)
        if step.comment.startswith("asks for "):
            command = f"echo {shlex.quote(self.words[step.comment.split()[-1]])} | {command}"
        if "|" in command:
            command = f"set -o pipefail; {command}"
        if self.folder != "~/":
            command = f"cd {self.folder}; {command}"
        done = self._machine(step).run(command, code=code)
        self.output = done.stdout + done.stderr
        self.transcript += self.output
        if step.comment.startswith("prints "):
            self.words[step.comment.removeprefix("prints ")] = done.stdout.strip()

    def _fill(self, text: str) -> str:
        return _PLACEHOLDER.sub(lambda word: self.words.get(word[0], word[0]), text)
