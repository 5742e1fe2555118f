"""Measures search: queries against a large index, and writes while an index is being built.

Word frequencies resemble natural language: a few words occur in nearly every text, and most words
are rare. The common words therefore show the worst-case cost of a query.
"""

import random
import statistics
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import accumulate
from pathlib import Path

from aeorsync.core.auth.access import EVERYTHING, Access, Op
from aeorsync.core.hashing import content_hash
from aeorsync.core.paths import from_key, parse
from aeorsync.node.search import database
from aeorsync.node.search.finder import Finder, FoundIn, SearchCursor, SearchFields, SearchQuery
from aeorsync.node.search.index import SearchIndex
from aeorsync.node.search.words import parse_query
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.random_ids import first_head
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.runtime.clock import SystemClock
from benchmarks.measuring import Figures, NodeProcess, WrongError, process_seconds, scaled
from benchmarks.our_tools import Line

NAMES = 1_000_000
TEXTS = 100_000
GROUP = 1000
TARGETS_MS: dict[SearchFields, float] = {"name": 50, "content": 100}
QUESTIONS: dict[SearchFields, Sequence[str]] = {
    "name": ("word0", "word3 word5", "ord7", "word4321", '"word1 word2"'),
    "content": ("word0", "word3 word5 word7", "word4321", '"word1 word2"', "word43*"),
}
RULES = ("**/*77.txt", "**/folder77/**", "**/*.pdf")
"""Of keys that look for the first of these names."""
TIMES = 9
WRITERS = 8
SECONDS = 5.0
MOST = 1.05


class Words:
    """Generates random words. Words earlier in the vocabulary are more frequent."""

    def __init__(self) -> None:
        self._random = random.Random(7)
        self._words = [f"word{number}" for number in range(50_000)]
        self._sums = list(accumulate(1 / (number + 3) for number in range(50_000)))

    def draw(self, count: int) -> str:
        return " ".join(self._random.choices(self._words, cum_weights=self._sums, k=count))


def make_index(path: Path, names: int, texts: int) -> None:
    """Fill an index without a node."""
    index, words, every = SearchIndex(path), Words(), names // texts
    for start in range(0, names, GROUP):
        rows = []
        for number in range(start, min(start + GROUP, names)):
            key = f"folder{number % 2000}\0{words.draw(3)} {number}.txt".encode()
            rows.append((key, b"" if number % every else content_hash(b"%d" % number)))
        index.put(rows, (), None, b"")
    while wanted := index.due_texts(1, GROUP):
        for one in wanted:
            index.buffer_file_bytes(0, words.draw(750).encode())
            index.extract_text(one.text, "text")
    held = index.counts().entries
    index.close()
    if held != names:
        raise WrongError(f"the index has {held} of {names} names")


def asked_ms(path: Path, looks: SearchFields, words: str, glob: str | None = None) -> float:
    """Processor time of the first page, with its snippets, for a key that may read ``glob``."""
    access = EVERYTHING if glob is None else Access.from_rule_lists([[(glob, "-r--l---")]])

    def allows(key: bytes, _found_in: FoundIn) -> bool:
        return access.may(from_key(key), Op.READ)

    began = time.thread_time()
    question = SearchQuery(parse_query(words), looks, b"", access, allows)
    with database.open_reader(path) as index:
        finder = Finder(index, question)
        for found in finder.find_page(SearchCursor(), 20)[0]:
            finder.snippet(found)
    return (time.thread_time() - began) * 1000


def bench_search(folder: Path, figures: Figures) -> None:
    """Questions about a million names and a hundred thousand texts."""
    path = folder / "search" / database.FILE_NAME
    path.parent.mkdir()
    make_index(path, scaled(NAMES), scaled(TEXTS))
    asked = [(looks, words, None) for looks in TARGETS_MS for words in QUESTIONS[looks]]
    for looks, words, glob in (*asked, *(("name", QUESTIONS["name"][0], glob) for glob in RULES)):
        took = sorted(asked_ms(path, looks, words, glob) for _ in range(TIMES))
        median, target = statistics.median(took), TARGETS_MS[looks]
        name = f"{looks}s that have {words}, median" + (f", for a key of {glob}" if glob else "")
        spread = (took[0], took[-1])
        figures.add(name, median, "ms", f"<= {target}", met=median <= target, spread=spread)
    figures.add("index", database.size(path) / 1e6, "MB", "", met=True)


def make_texts(folder: Path, count: int) -> None:
    """Make a data folder with so many texts of 4 KB."""
    folder.mkdir()
    repository, words = Repository(EmbeddedStore(folder, first_head(1)), SystemClock()), Words()
    futures = []
    for number in range(count):
        state = FileState(repository.store_bytes(words.draw(600).encode()), "text/plain")
        path = parse(f"/texts/{number}.txt")
        futures.append(
            repository.commit(lambda draft, path=path, state=state: put_file(draft, path, state))
        )
    for future in futures:
        future.result()
    repository.close()


def spent(node: NodeProcess) -> float:
    """Processor time of a node and of the process of its index."""
    tasks = Path(f"/proc/{node.process.pid}/task").glob("*/children")
    children = [int(pid) for task in tasks for pid in task.read_text().split()]
    return sum(map(process_seconds, (node.process.pid, *children)))


def write_cost(node: NodeProcess, folder: str) -> float:
    """Processor time of one of many small writes, with all that the node does meanwhile."""
    until = time.perf_counter() + SECONDS

    def write(writer: int) -> int:
        line, count = Line(node), 0
        while time.perf_counter() < until:
            line.ask("PUT", f"/files/{folder}/{writer}/{count}", b"small %d" % count)
            count += 1
        return count

    before = spent(node)
    with ThreadPoolExecutor(WRITERS) as pool:
        count = sum(pool.map(write, range(WRITERS)))
    return (spent(node) - before) / count


def bench_search_writes(folder: Path, figures: Figures) -> None:
    """Writes while the index is being made, and without, in turns.

    By processor time: how many there are in a second depends on the machine's other work.
    """
    data = folder / "search-writes"
    make_texts(data, scaled(50_000))
    ratios = []
    with NodeProcess(data, "--search", "off") as node:
        for turn in range(figures.wanted.rounds):
            costs = {}
            for search in ("off", "auto") if turn % 2 else ("auto", "off"):
                node.stop()
                database.remove(data / database.FILE_NAME)
                node.flags = ("--search", search)
                node.start()
                Line(node).ask("GET", "/search?q=word")
                costs[search] = write_cost(node, f"{turn}-{search}")
            ratios.append(costs["auto"] / costs["off"])
    ratio, spread = statistics.median(ratios), (min(ratios), max(ratios))
    figures.add(
        "processor time of writes while indexing, to that without",
        ratio,
        "",
        f"<= {MOST}",
        met=ratio <= MOST,
        spread=spread,
    )


SEARCH_WORKS = {"search": bench_search, "search-writes": bench_search_writes}
