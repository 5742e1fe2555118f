"""One run of a household: its node and computers, their syncs, and the checks after each step."""

import subprocess
import time
from collections import Counter
from collections.abc import Mapping
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Final

from tests.support.commands.command_runner import CommandRunner
from tests.support.commands.machines import accept
from tools.folders.trees import look_at_server
from tools.product.household.computer import Computer
from tools.product.household.model import PEOPLE, Household
from tools.product.laptop import HELD
from tools.product.model import ContentRegistry, InvariantError, versions_in
from tools.product.site import Account, Deployment
from tools.product.world import HOLD, WITHHELD, unpacked

COMPUTERS: Final = {"ada": "ada", "bob": "bob", "spare": "ada"}
"""The person of each computer. The spare one syncs only the home, with the documents in it."""
_WATCH_TIMEOUT_S: Final = 60
_POLL_INTERVAL_S: Final = 0.3


class House:
    """A node and the computers of two people, with the model of what they must have.

    Attributes:
        questions: How often a user had to decide, by the kind of question.
    """

    def __init__(
        self, base: Path, features: frozenset[str], stack: ExitStack, runner: CommandRunner | None
    ) -> None:
        self.site = Deployment(base, frozenset(), stack, runner)
        self.node = self.site.nodes[0]
        self.model, self.contents = Household(), ContentRegistry()
        self.log: list[str] = []
        self.questions = Counter[str]()
        self.covered: set[tuple[str, str]] = set()
        self._visitor = self.site.http(self.node, None)
        self.computers: dict[str, Computer] = {}
        for name, person in COMPUTERS.items():
            account = Account(base / name, self.node, self.sign_in(person), None, runner)
            computer = Computer(person, account, has_documents=name == person)
            self.computers[name] = stack.enter_context(closing(computer))
            self.set_up(computer)
        if "watching" in features:
            self.computers["ada"].start_watching()

    def sign_in(self, person: str) -> str:
        """Return the key of a new device of a person."""
        return accept(self.node, None, person=person, sign_in=True).key

    def set_up(self, computer: Computer) -> None:
        for done in computer.set_up():
            self._judge(computer, done)

    # Syncing

    def sync(self, computer: Computer) -> None:
        """Sync a computer and answer its questions. It must then have what the model expects."""
        if computer.watcher:
            self._await_watcher(computer)
        else:
            self._judge(computer, computer.account.run("sync", "--all"))
        self._require_equal("the server", self._server_files(), self.model.files)
        self._require_equal(computer.name, computer.files(), computer.expected_files(self.model))
        computer.is_away = computer.may_ask = computer.has_leftovers = False

    def _judge(self, computer: Computer, done: subprocess.CompletedProcess) -> None:
        output = self._log_command(computer, done)
        if done.returncode == HELD or "withheld" in computer.peek_states():
            self._answer(computer, output)
            done = computer.account.run("sync", "--all")
            output = self._log_command(computer, done)
        if done.returncode:
            raise InvariantError("convergence", "a sync stopped", f"{computer.name}: {output}")

    def _log_command(self, computer: Computer, done: subprocess.CompletedProcess) -> str:
        output = " | ".join((done.stdout + done.stderr).decode().splitlines())
        output = output.replace(str(computer.account.home), "~")
        self.log.append(f"  {computer.name}, exit code {done.returncode}: {output[-300:]}")
        return output

    def _await_watcher(self, computer: Computer) -> None:
        deadline = time.monotonic() + _WATCH_TIMEOUT_S
        is_answered = False
        while time.monotonic() < deadline:
            states = computer.peek_states()
            if states & {"held", "withheld"} and not is_answered:
                self._answer(computer, str([status["problems"] for status in computer.statuses()]))
                is_answered = True
            has_files = computer.files() == computer.expected_files(self.model)
            if states == {"in-sync"} and has_files and self._server_files() == self.model.files:
                return
            time.sleep(_POLL_INTERVAL_S)
        detail = str(computer.statuses())
        raise InvariantError("convergence", "a watching client never catches up", detail)

    def _answer(self, computer: Computer, question: str) -> None:
        """Count a question, check that it is justified, and agree."""
        kind = WITHHELD if "withheld" in computer.peek_states() else HOLD
        self.questions[kind] += 1
        if computer.has_leftovers and kind == WITHHELD:
            for status in computer.statuses():
                computer.account.run("sync", "release", "--delete-withheld", status["local"])
        elif not computer.may_ask:
            rule = f"a harmless action needs an answer ({kind})"
            raise InvariantError("no needless question", rule, f"{computer.name}: {question}")
        for status in computer.statuses():
            sides = [[f"--delete-{hold['side']}"] for hold in status["held"]]
            for options in sides or [[]]:  # the hold of a fresh start has no side
                computer.account.run("sync", "release", status["local"], *options)

    # Checks

    def _server_files(self) -> dict[str, str]:
        observer = self.site.observer(self.node)
        return {
            f"/{person}/{path}": content
            for person in PEOPLE
            for content, path in versions_in(look_at_server(observer, f"/{person}"))
        }

    def _require_equal(
        self, place: str, files: Mapping[str, str], expected: Mapping[str, str]
    ) -> None:
        if files != expected:
            missing = sorted(path for path, _ in expected.items() - files.items())
            extra = sorted(path for path, _ in files.items() - expected.items())
            detail = f"{place} lacks {missing}, and should not have {extra}"
            raise InvariantError("convergence", '"in sync", but different', detail)

    def check_links(self) -> None:
        """Each link serves exactly the files of its item, wherever that is now."""
        for address, path in self.model.links.items():
            response = self._visitor.get(address, params={"download": "1"})
            served = self.contents.found_in(b"".join(unpacked(response).values()))
            due = {self.model.files[file] for file in self.model.files_in(path)}
            if served - due:
                raise InvariantError("secrecy", "a link serves unshared content", path)
            if due - served:
                detail = f"{path}: {response.status_code}"
                raise InvariantError("truth", "a link does not serve what it shares", detail)
