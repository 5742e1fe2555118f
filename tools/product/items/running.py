"""Runs random renames, name reuse, shares and restores against real nodes, and the `model`.

Two laptops act on their own disks and sync when they like, so their work crosses. The console acts
on a node.

After every change on a node, each link, guest, person and denied key tries to read everything.
When all have synced, the owner denies the new path of each denied item that has vanished, and
resumes its reader. Each key then also reads the history of every path that was ever used.
"""

import io
import itertools
import os
import random
import shutil
import time
import traceback
import zipfile
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import httpx
from msgspec.structs import replace

from aeorsync.core.delete_limit import DeleteLimit
from aeorsync.core.hashing import content_hash
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.moves.synced_path import PathMovedError
from aeorsync.device.folder.plan.withheld import release_withheld
from tests.support.api.public_links import CURL
from tests.support.commands.machines import accept
from tests.support.folders.synced_folders import SyncedFolder
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, pair, pause
from tools.product import suspensions
from tools.product.items.model import (
    BACKUP,
    MARKER,
    ROOT,
    Audience,
    ItemModel,
    Tree,
    directory_items,
    item_of,
)
from tools.product.model import InvariantError

LENGTH: Final = 30
FEATURES: Final = (
    *("edit", "create", "rename", "move", "archive", "delete", "link", "guest", "denial"),
    *("person", "unshare", "swap", "save with backup", "lookalike", "release", "refill"),
    *("root rename", "restore", "backup", "partition", "lagging node"),
)
_WEIGHTS: Final = {
    "edit": 4,
    "create": 3,
    "rename": 3,
    "move": 4,
    "archive": 5,
    "delete": 1,
    "swap": 1.5,
    "save with backup": 1,
    "lookalike": 0.5,
}
_REFILL: Final = "in the folder that has the former name of the synced one"
_LONGEST_SAVE_S: Final = 1.1
_NAMES: Final = {"D": "abcde", "F": "uvwxy"}
_NO_LIMIT: Final = DeleteLimit.parse("100%")


@dataclass
class ItemsResult:
    """The outcome of a run.

    Attributes:
        pairs: The pairs of features that were used between two moments at which all had synced.
        shares: How often a share was expected to work, and how often it did not, by situation.
        questions: How often the owner had to resume a denied reader, by cause.
    """

    kind: str = ""
    failure: str = ""
    log: list[str] = field(default_factory=list)
    pairs: set[tuple[str, str]] = field(default_factory=set)
    shares: Counter[str] = field(default_factory=Counter)
    questions: Counter[str] = field(default_factory=Counter)


def run_items(base: Path, seed: int, length: int = LENGTH) -> ItemsResult:
    """Run one seed."""
    rng, result = random.Random(seed), ItemsResult()
    with ExitStack() as stack:
        base.mkdir(parents=True)
        stack.callback(shutil.rmtree, base)
        is_pair = rng.random() < 0.35
        rng.random()  # without this draw, each seed would get another script
        if is_pair:
            nodes = list(stack.enter_context(pair(base)))
        else:
            nodes = [stack.enter_context(NodeProcess(base / "node"))]
        try:
            _Run(base, nodes, rng, result, stack).run(length)
        except InvariantError as error:
            result.kind, result.failure = error.kind, str(error)
        except Exception as error:  # noqa: BLE001 - it is reported with the steps that led to it
            result.kind, result.failure = type(error).__name__, traceback.format_exc(-4)
    return result


def _read_files(folder: Path) -> dict[str, str]:
    paths = (path for path in sorted(folder.rglob("*")) if path.is_file())
    files = {str(path.relative_to(folder)): path for path in paths}
    return {name: path.read_text() for name, path in files.items() if ".aeorsync" not in name}


class _Run:
    def __init__(
        self,
        base: Path,
        nodes: list[NodeProcess],
        rng: random.Random,
        result: ItemsResult,
        stack: ExitStack,
    ) -> None:
        self.base, self.nodes, self.rng, self.result = base, nodes, rng, result
        self.model, self.top, self.numbers = ItemModel(), "/docs", itertools.count(100)
        self.http = stack.enter_context(httpx.Client(trust_env=False, verify=False))  # noqa: S501
        options = Options(max_delete=_NO_LIMIT)
        self.laptops = {
            "ada": SyncedFolder(base / "ada", nodes[0], self.top, options),
            "bob": SyncedFolder(base / "bob", self.nodes[-1], self.top, options),
        }
        deselecting = Options(max_delete=_NO_LIMIT, exclude=("/a/b/",))
        self.cy = SyncedFolder(base / "cy", nodes[0], self.top, deselecting)
        for laptop in (*self.laptops.values(), self.cy):
            laptop.consistency = "eventual"
        self.secrets: dict[Audience, str] = {}  # the address of a link, or a key
        self.people: dict[Audience, str] = {}  # their names
        self.denials: dict[str, Audience] = {}  # by the id of the key
        self.renamed_among_saves: set[str] = set()  # files that may look like backups
        self.texts: dict[str, str] = {}  # by hash
        self.features: set[str] = set()
        self.is_partitioned = self.was_partitioned = False
        self.moment: tuple[int, Tree] | None = None
        self.backup: tuple[Tree, set[Audience]] | None = None
        self.unsent: defaultdict[str, set[tuple[str, str]]] = defaultdict(set)  # by laptop
        self.excused: dict[Audience, str] = {}  # the disruption that a share has been through
        self.drafts: defaultdict[str, set[str]] = defaultdict(set)  # unsent contents, by laptop
        self.vacated: dict[tuple[str, str], float] = {}  # when a laptop moved a file of a name
        self.stored: set[tuple[str, str]] = set()  # each path and content that the console saw
        self.was_disrupted = False
        self.was_restored = False

    def run(self, length: int) -> None:
        self._write("ada", f"{MARKER}{ROOT}", ROOT)
        for path in ("a", "a/b", "c"):
            self._create("ada", path, "D")
            self._create("ada", f"{path}/u", "F")
        deselected = directory_items(self._files("ada"))["a/b"][0]
        self.model.add_audience(Audience("deselection", deselected))
        self._settle()
        steps: list[tuple[Callable[[], object], float]] = [
            (self._act, 14),
            (lambda: self._sync(self.rng.choice(list(self.laptops))), 6),
            (self._share, 6),
            (self._unshare, 0.7),
            (self._settle, 2),
            (self._restore_to_time, 0.8),
            (self._rename_root, 0.4),
            (self._refill_root, 0.3),
            (self._move_under_unsent_work, 1),
            (self._back_up_or_lose_node if len(self.nodes) == 1 else self._separate_nodes, 1.5),
        ]
        for _ in range(length):
            self.rng.choices(*zip(*steps, strict=True))[0]()
        self._settle()

    def _log(self, text: str, feature: str = "") -> None:
        self.result.log.append(text)
        self.features |= {feature} - {""}

    # What a user sees and does

    def _files(self, who: str) -> dict[str, str]:
        if who != "console":
            return _read_files(self.base / who / "folder")
        listed = self._list(self.nodes[0], self.nodes[0].key, with_losers=False)
        return {path.removeprefix(f"{self.top}/"): text for path, text in listed}

    def _list(
        self, node: NodeProcess, key: str, *, with_losers: bool = True
    ) -> list[tuple[str, str]]:
        reply = self._request(node, key, "POST", "/sync/diff", json={})
        files = reply.json()["changes"]["files_added"] if reply.is_success else []
        return [
            (file["path"], self.texts[version["content_hash"]])
            for file in files
            for version in (file, *(file.get("losers", ()) if with_losers else ()))
            if version.get("content_hash") and self.texts[version["content_hash"]] != _REFILL
        ]

    def _request(
        self, node: NodeProcess, key: str, method: str, url: str, **fields
    ) -> httpx.Response:
        headers = {"authorization": f"Bearer {key}", "x-consistency": "eventual"}
        return self.http.request(method, node.url + url, headers=headers, **fields)

    def _console(self, method: str, url: str, **fields) -> httpx.Response:
        node = self.nodes[0]
        return self._request(node, node.key, method, url, **fields).raise_for_status()

    def _write(self, who: str, path: str, text: str, replaced: str | None = None) -> None:
        is_new_file = who != "console" and self.rng.random() < 0.5
        ended = [] if replaced is None else [replaced]
        if is_new_file and replaced is not None:
            self._note_unsent(who, item_of(text), "replaced")
        self.texts[content_hash(text.encode()).hex()] = text
        if who == "console":  # it replaces all versions of a conflict
            ended += self._versions_at(path)
            self._console("PUT", f"/files{self.top}/{path}", content=text)
        else:
            file = self.base / who / "folder" / path
            file.parent.mkdir(parents=True, exist_ok=True)
            saved = file.with_name(f"{file.name}.tmp") if is_new_file else file
            saved.write_text(text)
            saved.replace(file)
            self.drafts[who].add(text)
        self.model.write(who, text, ended)

    def _note_unsent(self, who: str, item: str, action: str) -> None:
        """A file that is renamed and replaced between two syncs looks like a copy to a client."""
        self.unsent[who].add((item, action))
        if {(item, "renamed"), (item, "replaced")} <= self.unsent[who]:
            self.model.vanish(who, item, is_copied=True)

    def _versions_at(self, path: str) -> list[str]:
        listed = self._list(self.nodes[0], self.nodes[0].key)
        return [text for at, text in listed if f"{at}/".startswith(f"{self.top}/{path}/")]

    def _parent_item(self, who: str, path: str) -> str:
        return directory_items(self._files(who))[path.rpartition("/")[0]][0]

    def _create(self, who: str, path: str, kind: str) -> None:
        item = f"{kind}{next(self.numbers)}"
        self._log(f"{who} creates {item} at {path}")
        self.model.put(who, item, self._parent_item(who, path), path.rpartition("/")[2])
        if kind == "D":
            self._write(who, f"{path}/{MARKER}{item}", item)
        else:
            self._outlast_save(who, path)
            self._write(who, path, f"{item} v000")

    def _outlast_save(self, who: str, path: str) -> None:
        """Be as slow as a person. ``rsync --backup-dir`` does the same steps to save a file."""
        if moved_at := self.vacated.get((who, path.rpartition("/")[2])):
            time.sleep(max(0, moved_at + _LONGEST_SAVE_S - time.monotonic()))

    def _move(self, who: str, items: list[str], path: str, to: str) -> None:
        self._log(f"{who} moves {'+'.join(items)} from {path} to {to}")
        parent = self._parent_item(who, to)
        if who == "console":
            if items[0].startswith("F"):  # it moves all sides of a conflict
                items = sorted(set(map(item_of, self._versions_at(path))))
            self._console("PATCH", f"/files{self.top}/{path}", json={"to": f"{self.top}/{to}"})
        else:
            self._outlast_save(who, to)
            (self.base / who / "folder" / path).rename(self.base / who / "folder" / to)
            if items[0].startswith("F") and Path(path).parent != Path(to).parent:
                self.vacated[who, path.rpartition("/")[2]] = time.monotonic()
        for item in items:
            self._note_unsent(who, item, "renamed")
            self.model.leave(item, path.rpartition("/")[2])
            self.model.put(who, item, parent, to.rpartition("/")[2])

    def _entries(self, files: dict[str, str]) -> dict[str, list[str]]:
        """Return the items that a user can tell apart, by path. Conflicts wait for a decision."""
        names = {path: path.rpartition("/")[2] for path in files}
        plain = {p: [item_of(files[p])] for p, name in names.items() if name in _NAMES["F"]}
        conflicted = {path for path in plain for other in files if other.startswith(f"{path}.")}
        conflicted |= {
            path for path in plain for other in files if other.startswith(f"{path} (conflict")
        }
        directories = directory_items(files)
        entries = {p: items for p, items in (plain | directories).items() if p not in conflicted}
        return {
            p: items for p, items in entries.items() if p and p.rpartition("/")[0] in directories
        }

    def _free_path(self, files: dict[str, str], directory: str, kind: str) -> str | None:
        paths = (f"{directory}/{name}".lstrip("/") for name in _NAMES[kind])
        free = [p for p in paths if not any(f == p or f.startswith(f"{p}/") for f in files)]
        return self.rng.choice(free) if free else None

    def _act(self) -> None:
        who = self.rng.choice(["ada", "ada", "bob", "bob", "console"])
        feature = self.rng.choices(list(_WEIGHTS), list(_WEIGHTS.values()))[0]
        self._change(who, feature)
        self.features.add(feature)
        if who != "console" and self.rng.random() < 0.4:
            self._sync(who)
        elif who == "console":
            self._check_audiences()

    def _change(self, who: str, feature: str) -> None:
        files, rng = self._files(who), self.rng
        entries, directories = self._entries(files), list(directory_items(files))
        shared = {audience.item for audience in self.model.audiences}
        if feature in {"save with backup", "lookalike"} and who not in self.laptops:
            feature = "edit"
        needs_file = feature in {"edit", "save with backup", "lookalike"}
        paths = [p for p in entries if not needs_file or p in files]
        if feature == "create" or not paths:
            kind = rng.choice("DFF")
            if path := self._free_path(files, rng.choice(directories), kind):
                self._create(who, path, kind)
            return
        [path] = rng.choices(paths, [1 if shared.isdisjoint(entries[p]) else 3 for p in paths])
        item = entries[path][0]
        parent = path.rpartition("/")[0]
        if feature == "edit":
            self._log(f"{who} edits {files[path]} at {path}")
            self._write(who, path, f"{item} v{next(self.numbers)}", files[path])
        elif feature == "delete":
            self._delete(who, path)
        elif feature == "swap":
            self._swap(who, path)
        elif feature == "save with backup":
            self._save_with_backup(who, path)
        elif feature == "lookalike":
            self._replace_by_lookalike(who, path)
        else:
            outside = [at for at in directories if not f"{at}/".startswith(f"{path}/")]
            directory = rng.choice(outside) if feature == "move" else parent
            if to := self._free_path(files, directory, item[0]):
                self._move(who, entries[path], path, to)
                if feature == "archive":
                    self._create(who, path, item[0])
                    if item[0] == "D":
                        self._create(who, f"{path}/u", "F")

    def _delete(self, who: str, path: str) -> None:
        files = self._files(who)
        items = self._entries(files)[path]
        self._log(f"{who} deletes {items[0]} at {path}")
        if who == "console":
            seen = self._versions_at(path)
            self._console("DELETE", f"/files{self.top}/{path}?recursive=true")
        else:
            seen = [text for at, text in files.items() if f"{at}/".startswith(f"{path}/")]
            target = self.base / who / "folder" / path
            shutil.rmtree(target) if target.is_dir() else target.unlink()
        for deleted in items:
            self.model.delete(who, deleted, path.rpartition("/")[2], seen)
        if who != "console" and path in files:
            self.model.vanish(who, items[0])

    def _swap(self, who: str, path: str) -> None:
        files = self._files(who)
        entries = self._entries(files)
        parent = path.rpartition("/")[0]
        kind = entries[path][0][0]
        siblings = (f"{parent}/{name}".lstrip("/") for name in _NAMES[kind])
        others = [other for other in siblings if other in entries and other != path]
        if others and (spare := self._free_path(files, parent, kind)):
            other = self.rng.choice(others)
            self._move(who, entries[path], path, spare)
            self._move(who, entries[other], other, path)
            self._move(who, entries[path], spare, other)

    def _save_with_backup(self, who: str, path: str) -> None:
        """Save as ``sed -i.old`` does."""
        file = self.base / who / "folder" / path
        earlier = file.read_text()
        item = item_of(earlier)
        self._log(f"{who} edits {earlier} at {path}, and keeps a backup")
        self.model.backups.add(earlier)
        self._note_unsent(who, item, "replaced")
        file.rename(f"{file}{BACKUP}")
        self._write(who, path, f"{item} v{next(self.numbers)}")

    def _replace_by_lookalike(self, who: str, path: str) -> None:
        """Delete a file, and create one with its size, its date and usually its inode number."""
        folder = self.base / who / "folder"
        if other := self._free_path(self._files(who), path.rpartition("/")[0], "F"):
            mtime_ns = (folder / path).stat().st_mtime_ns
            self._delete(who, path)
            self._create(who, other, "F")
            os.utime(folder / other, ns=(mtime_ns, mtime_ns))

    def _move_under_unsent_work(self) -> None:
        """Let the console move an item that a laptop has edited into a shared or denied one."""
        who = self.rng.choice(list(self.laptops))
        self._change(who, "edit")
        edited = {item for around in self._drafts_on_disk(who).values() for item in around}
        files = self._files("console")
        entries = self._entries(files)
        ruled = {audience.item for audience in self.secrets}
        moves = [
            (path, target)
            for path, target in itertools.product(entries, entries)
            if entries[path][0] in edited and entries[target][0] in ruled
            if target not in files and not f"{target}/".startswith(f"{path}/")
        ]
        if moves:
            path, target = self.rng.choice(moves)
            if to := self._free_path(files, target, entries[path][0][0]):
                self._move("console", entries[path], path, to)
                self._check_audiences()

    def _drafts_on_disk(self, who: str) -> dict[str, set[str]]:
        """Return a laptop's unsent contents, each with its item and the directories around it."""
        files = self._files(who)
        drafts = {}
        for path, text in files.items():
            if text in self.drafts[who]:
                drafts[text] = {item_of(text)}
                for directory, items in directory_items(files).items():
                    if path.startswith(f"{directory}/"):
                        drafts[text].update(items)
        return drafts

    # Syncing

    def _sync(self, who: str) -> int:
        """Sync a laptop, and return how many changes that made."""
        laptop = self.laptops.get(who, self.cy)
        drafts = self._drafts_on_disk(who)
        if drafts:
            renamed = (item for item, action in self.unsent[who] if action == "renamed")
            self.renamed_among_saves.update(item for item in renamed if item.startswith("F"))
        outcome = laptop.sync()
        if not outcome.failures:
            self.unsent.pop(who, None)
        changes, problems = outcome.changes, {p.path: p.why for p in outcome.failures}
        self._log(f"{who} syncs: {changes} changes {problems or ''}")
        expected = {ProblemReason.WITHHELD, *[ProblemReason.UNHEARD] * self.is_partitioned}
        harmless = ["not reached this node"]
        if ProblemReason.WITHHELD in problems.values():
            harmless.append("is not synced while")  # it depends on the withheld move
        reasons = {
            p.why for p in outcome.failures if not any(text in p.message for text in harmless)
        }
        if who != "cy" and reasons - expected:
            raise InvariantError("convergence", "a problem", f"{who}: {outcome.failures}")
        self._check_sent(who, drafts)
        if changes:
            self._check_audiences()
        return changes

    def _check_sent(self, who: str, drafts: dict[str, set[str]]) -> None:
        """Check that a sync has shown unsent work only to those who could read its place."""
        if not drafts:
            return
        node = self.laptops[who].node
        for audience in self.secrets:
            for text in drafts.keys() & self._visit(node, audience):
                self.model.check_sent(audience, text, drafts[text])
        self.drafts[who] -= {text for _, text in self._list(node, node.key)}

    def _release_moves(self, who: str) -> int:
        """Agree to the moves that give a laptop's work more readers, and return how many."""
        laptop = self.laptops[who]
        paths = [p.path for p in laptop.status().problems if "more people" in p.message]
        if paths and not self.secrets:
            raise InvariantError("convergence", "a needless wait", f"{who}: {paths}")
        files = self._files(who)
        for path in paths:
            self._log(f"{who} releases {path}", "release")
            self.drafts[who] -= {files[at] for at in files if Path(at).is_relative_to(path)}
            with Ledger(laptop.ledger) as ledger:
                release_withheld(ledger, path)
        return len(paths)

    def _settle(self) -> None:
        """Let everybody sync until nothing changes, and compare the result with the model."""
        if self.is_partitioned:
            self._separate_nodes()
        for _ in range(7):
            await_idle(*self.nodes)
            changes = sum(map(self._sync, (*self.laptops, "cy")))
            if not changes + sum(map(self._release_moves, self.laptops)):
                break
        else:
            raise InvariantError("convergence", "no end", "the laptops keep changing")
        listed = self._list(self.nodes[0], self.nodes[0].key)
        files = {}
        for path, text in listed:
            name = path.removeprefix(f"{self.top}/")
            files[f"{name} {text}" if name in files else name] = text
        withheld = self._check_laptops(set(files.values()))
        self._log(f"all have synced: {files}, withheld {withheld}")
        self._check_audiences()
        self._resume_denied_readers(files)
        deselection = self.model.audiences[0]
        # See "Renames" in docs/reference/known-issues.md.
        if "restore" in self.features:  # unsent work may have stayed under the old path
            places = directory_items(files).items()
            inside = tuple(f"{path}/" for path, items in places if deselection.item in items)
            deselection.allowed |= {files[path] for path in files if not path.startswith(inside)}
        if deselection.item not in self.model.deleted and not self.was_partitioned:
            self.model.check_seen(deselection, self._files("cy").values(), "on its disk")
            self._check_selected(files)
        self.was_disrupted |= self.model.is_disrupted
        self.model.settle(files, withheld)
        self._check_histories(files)
        self._count_suspensions(files)
        self.result.pairs |= set(itertools.combinations(sorted(self.features), 2))
        self.features.clear()

    def _check_selected(self, files: dict[str, str]) -> None:
        """Check that a deselection covers only the configured path and the items that had it."""
        deselected = {text for path, text in self.stored if Path(path).parts[2:-1] == ("a", "b")}
        places = [path for path, items in directory_items(files).items() if deselected & {*items}]
        omitted = tuple(f"{path}/" for path in ("a/b", *places))
        wanted = {text for path, text in files.items() if not path.startswith(omitted)}
        if missing := wanted - set(self._files("cy").values()):
            raise InvariantError("convergence", "too much is deselected", str(missing))

    def _check_histories(self, files: dict[str, str]) -> None:
        """Check that each file has its past, and that no key reads more of it than it may."""
        # Separated and restored nodes keep copies, which have no past.
        has_all_moves = not self.was_disrupted
        used = {path for path, _ in self.stored}
        for audience, key in self.secrets.items():
            if audience.kind != "link" and (audience.is_share or has_all_moves):
                self.model.check_past(audience, list(self._history(key, used)))
        for path, text in files.items():
            item = item_of(text)
            if has_all_moves and self.model.is_original(item):
                past = {earlier for _, earlier in self.stored if item_of(earlier) == item}
                names = {f"{self.top}/{path}"}
                if self.was_restored:  # see "Renamed files" in docs/reference/history.md
                    names |= {name for name, earlier in self.stored if earlier in past}
                kept = self._history(self.nodes[0].key, names)
                if missing := past - {text, *kept}:
                    raise InvariantError("no loss", "a history has a gap", f"{path}: {missing}")

    def _check_laptops(self, on_server: set[str]) -> set[str]:
        """Check that the laptops have the server's contents, and return the withheld ones."""
        withheld = set()
        for who, laptop in self.laptops.items():
            files = self._files(who)
            kept = [problem.path for problem in laptop.status().problems]
            own = {t for p, t in files.items() if any(f"{p}/".startswith(f"{at}/") for at in kept)}
            texts = set(files.values())
            if texts - own - on_server or (not kept and on_server - texts):
                detail = f"{who} has {files}; the server differs in {texts ^ on_server}"
                raise InvariantError("convergence", "the trees differ", detail)
            withheld |= own - on_server
        return withheld

    # Sharing

    def _share(self) -> None:
        kind, files = (
            self.rng.choice(["link", "link", "guest", "denial", "person"]),
            self._files("console"),
        )
        entries = self._entries(files)
        paths = [path for path in entries if kind != "guest" or path not in files]
        if not paths or len(self.secrets) >= 6:
            return
        inner = self.rng.choice(paths)
        path, present = f"{self.top}/{inner}", [t for p, t in files.items() if p.startswith(inner)]
        audience = Audience(kind, entries[inner][0], present=present)
        if kind == "denial":  # a backup that the node already has is a file of its own
            backups = (text for at, text in files.items() if at.endswith(BACKUP))
            audience.allowed |= {text for text in backups if item_of(text) == audience.item}
        self._log(f"the console makes a {kind} for {audience.item} at {inner}", kind)
        if kind == "link":
            made = self._console("POST", "/auth/keys", json={"public_link": {"path": path}})
            secret = "/s/" + made.json()["url"].rpartition("/")[2]
        elif kind == "guest":
            secret = accept(self.nodes[0], path).key
        elif kind == "person":
            name = self.people[audience] = f"person{next(self.numbers)}"
            secret = accept(self.nodes[0], None, person=name, sign_in=True, has_folder=False).key
            self._console("POST", "/auth/shares", json={"path": path, "person": name})
        else:
            body = {"rules": [{path: "--------"}, {f"{path}/**": "--------"}, {"**": "-r--l---"}]}
            if self._console("GET", "/blobs/config").json().get("items"):  # as `--deny` does
                body["follow"] = [path]
            key = self._console("POST", "/auth/keys", json=body).json()
            secret, self.denials[key["key_id"]] = key["key"], audience
        self.secrets[audience] = secret
        self.model.add_audience(audience)
        if self.is_partitioned:
            self.excused[audience] = "after a partition"
        self._check_audiences()
        if kind in {"guest", "person"}:
            deleted = self._console("GET", f"/files/deleted?path={self.top}").json()["items"]
            used = {path for path, _ in self.stored} | {entry["path"] for entry in deleted}
            self.model.check_seen(audience, list(self._history(secret, used)), "in the history")

    def _unshare(self) -> None:
        """End a person's share, which must then show nothing on any connected node."""
        audience = next((audience for audience in self.people if audience in self.secrets), None)
        if audience is None or self.is_partitioned:
            return
        self._log(f"the console stops sharing {audience.item}", "unshare")
        await_idle(*self.nodes)
        for share in self._console("GET", "/auth/shares").json()["items"]:
            if share["person"] == self.people[audience]:
                query = {"path": share["path"], "person": share["person"]}
                self._console("DELETE", "/auth/shares", params=query)
        await_idle(*self.nodes)
        if seen := [text for node in self.nodes for text in self._visit(node, audience)]:
            raise InvariantError("secrecy", "an ended share", f"{audience.item} shows {seen}")
        del self.secrets[audience]

    def _visit(self, node: NodeProcess, audience: Audience) -> list[str]:
        secret = self.secrets[audience]
        if audience.kind != "link":
            return [text for _, text in self._list(node, secret)]
        reply = self.http.get(f"{node.url}{secret}?download=1", headers=CURL)
        if not reply.is_success or not reply.content.startswith(b"PK"):
            return [reply.text] if reply.is_success else []
        archive = zipfile.ZipFile(io.BytesIO(reply.content))
        return [archive.read(name).decode() for name in archive.namelist() if name[-1] != "/"]

    def _history(self, key: str, paths: set[str]) -> Iterator[str]:
        for path in paths:
            reply = self._request(self.nodes[0], key, "GET", f"/versions/history{path}")
            for version in reply.json().get("kept", ()) if reply.is_success else ():
                yield self.texts[version["content_hash"]]

    def _check_audiences(self) -> None:
        if len(self.nodes) > 1 and not self.is_partitioned:
            await_idle(*self.nodes)
        self.stored.update(self._list(self.nodes[0], self.nodes[0].key))
        for audience, (number, node) in itertools.product(self.secrets, enumerate(self.nodes, 1)):
            seen = self._visit(node, audience)
            self.model.check_seen(audience, seen, f"on node {number}")
            if seen and audience in self.people:
                self._check_is_listed(node, audience)

    def _check_is_listed(self, node: NodeProcess, audience: Audience) -> None:
        """Check that the node names a person as a reader of each file that they can list."""
        for path, _ in self._list(node, self.secrets[audience]):
            reply = self._request(node, node.key, "GET", f"/auth/access?path={path}").json()
            if self.people[audience] not in {item["username"] for item in reply["items"]}:
                raise InvariantError("truth", "a reader is not listed", path)

    def _resume_denied_readers(self, files: dict[str, str]) -> None:
        """Answer each suspension as a careful owner, who denies only what the node shows."""
        for suspension in suspensions.list_lost_denials(self._console):
            audience = self.denials[suspension["id"]]
            self.result.questions[self._explain_question(audience)] += 1
            directories = directory_items(files).items()
            secret = {path for path, items in directories if audience.item in items}
            inside = tuple(f"{path}/" for path in secret)
            secret |= {
                path.removesuffix(f" {text}")
                for path, text in files.items()
                if text not in audience.allowed and not path.startswith(inside)
            }
            paths = [f"{self.top}/{path}" for path in secret]
            denied = suspensions.resume(self._console, suspension, paths)
            self._log(f"the console resumes the reader of {audience.item}, and denies {denied}")
            self._check_audiences()
        self.renamed_among_saves.clear()

    def _explain_question(self, audience: Audience) -> str:
        """Return why the owner was asked. Ordinary renames and saves must suspend nobody."""
        if audience in self.excused or self.model.is_disrupted:
            return "after a partition or a lost node"
        if audience.item in self.model.deleted:
            return "after a deletion"
        if audience.item in self.renamed_among_saves:
            return "after a file was renamed and any file was saved"
        raise InvariantError("no needless question", "a suspension", f"of {audience.item}")

    def _count_suspensions(self, files: dict[str, str]) -> None:
        """Check that each share of an item that was never deleted still works."""
        items = {item_of(text) for text in files.values()}
        for audience in self.secrets:
            wanted = audience.item if audience.is_share else ROOT
            if wanted not in items or (audience.is_share and wanted in self.model.deleted):
                continue
            if self.model.is_in_conflict_with_predecessor(wanted, files):
                continue  # see "Access is suspended" in docs/reference/access.md
            situation = self.excused.get(audience, "in ordinary use")
            self.result.shares[f"checked {situation}"] += 1
            if wanted not in map(item_of, self._visit(self.nodes[0], audience)):
                self.result.shares[f"suspended {situation}"] += 1
                if audience not in self.excused:
                    text = f"the {audience.kind} of {audience.item} does not work"
                    raise InvariantError("false suspension", audience.kind, text)

    # Time and nodes

    def _rename_root(self) -> None:
        if not self.is_partitioned:
            to = f"/docs{next(self.numbers)}"
            self._log(f"the console moves {self.top} to {to}", "root rename")
            self._console("PATCH", f"/files{self.top}", json={"to": to})
            self.top, self.moment, self.backup = to, None, None
            self._check_audiences()

    def _refill_root(self) -> None:
        """Archive the synced folder itself. Each laptop must ask, and is told to follow."""
        self._settle()
        self._change("ada", "edit")
        former = self.top
        self._rename_root()
        self._sync("bob")
        self._log(f"the console makes a new {former}", "refill")
        self.texts[content_hash(_REFILL.encode()).hex()] = _REFILL
        self._console("PUT", f"/files{former}/next", content=_REFILL)
        await_idle(*self.nodes)
        for laptop in (*self.laptops.values(), self.cy):
            with suppress(PathMovedError):
                laptop.sync()
                raise InvariantError("truth", "a refilled path was not noticed", str(laptop.path))
            with Ledger(laptop.ledger) as ledger:
                ledger.journal.path_choice = replace(ledger.journal.path_choice, chosen=self.top)
        self._settle()

    def _restore_to_time(self) -> None:
        self._settle()
        if self.moment is None:
            time.sleep(0.01)
            self.moment = time.time_ns() // 10**6, self.model.snapshot()
            self._log("the moment of the next restore")
            time.sleep(0.01)
            return
        self._log("the console restores that moment", "restore")
        (when_ms, tree), self.moment = self.moment, None
        self._console("POST", f"/versions/restore{self.top}", json={"at": when_ms})
        self.model.bring_back(tree, replaces=True)
        self.was_restored = True
        self._check_audiences()

    def _back_up_or_lose_node(self) -> None:
        self._settle()
        node, copy = self.nodes[0], self.base / "backup"
        node.stop()
        if self.backup is None:
            self._log("the node is backed up")
            shutil.rmtree(copy, ignore_errors=True)
            shutil.copytree(node.data, copy, ignore=shutil.ignore_patterns("reserve"))
            self.backup = self.model.snapshot(), set(self.secrets)
        else:
            self._log("the node is restored from its backup", "backup")
            shutil.rmtree(node.data)
            copy.rename(node.data)
            (tree, kept), self.backup, self.moment = self.backup, None, None
            self.secrets = {
                audience: key for audience, key in self.secrets.items() if audience in kept
            }
            self.excused |= dict.fromkeys(self.secrets, "after a lost node")
            self.model.bring_back(tree, replaces=False)
        node.start()
        if self.model.is_disrupted:
            self._sync(self.rng.choice(list(self.laptops)))

    def _separate_nodes(self) -> None:
        await_idle(*self.nodes)
        self.is_partitioned, self.was_partitioned = not self.is_partitioned, True
        self._log(
            "the nodes are separated" if self.is_partitioned else "the nodes meet", "partition"
        )
        pause(*self.nodes, is_paused=self.is_partitioned)
        self.model.is_disrupted = True
        self.excused |= dict.fromkeys(self.secrets, "after a partition")
        if self.is_partitioned and self.rng.random() < 0.4 and len(self.nodes) > 1:
            self._act()
            self._sync("ada")
            self._log("ada changes to the second node", "lagging node")
            self.laptops["ada"].node = self.nodes[-1]
        elif not self.is_partitioned:
            self.laptops["ada"].node = self.nodes[0]
            self._check_audiences()
