"""Measures folders stored on two of three nodes: disk space, reads, and a node failure."""

import json
import os
import random
import shutil
import statistics
import subprocess
import sys
import threading
import time
from contextlib import ExitStack
from pathlib import Path

import httpx

from benchmarks import measuring
from benchmarks.measuring import (
    GIB,
    Figures,
    NodeProcess,
    get_big,
    make_big,
    put_big,
    wait_until,
)
from benchmarks.recording import markdown

FILES, SIZE = 100_000, 10_000
ROUNDS = 5
REPLACE_S = 10


def bench_placement(folder: Path, figures: Figures) -> None:
    """One cluster of three nodes on this machine; each is as fast as the others leave it."""
    place = folder / "placement"
    place.mkdir()
    with ExitStack() as stack:
        terms = ("--replace-after", str(REPLACE_S))
        first = stack.enter_context(NodeProcess(place / "a", *terms))
        joining = ("--join", first.url, "--join-token", first.key or "", *terms)
        nodes = [first, *(stack.enter_context(NodeProcess(place / x, *joining)) for x in "bc")]
        for node in nodes:
            node.key = first.key
        clients = [stack.enter_context(node.client()) for node in nodes]
        wait_until(lambda: all(map(_is_meshed, clients)))
        said = {"path": "/", "copies": 2}
        clients[0].put("/sync/policies", json=said).raise_for_status()
        wait_until(lambda: all(c.get("/sync/policies").json()["items"] for c in clients))
        _space(place, first, clients, figures)
        _reading(place, nodes, clients, figures)
        _death(nodes, clients, figures)
    shutil.rmtree(place, ignore_errors=True)


def _is_meshed(client: httpx.Client) -> bool:
    items = client.get("/sync/members").json()["items"]
    return len(items) == 3 and {one["topology"] for one in items} == {"mesh"}


def _held(clients: list[httpx.Client]) -> list[int]:
    return [c.get("/system/stats").json()["sizes"]["chunk_bytes"] for c in clients]


def _drop(clients: list[httpx.Client]) -> None:
    for client in clients:
        answer = client.post("/system/gc", timeout=600)
        if answer.status_code != 409:  # the node has begun one by itself
            answer.raise_for_status()


def _space(place: Path, first: NodeProcess, clients: list[httpx.Client], figures: Figures) -> None:
    """How evenly the nodes share what is written through one of them."""
    source, count = place / "source", measuring.scaled(FILES)
    for number in range(count):
        file = source / f"{number // 1000}" / f"{number}"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(os.urandom(SIZE))
    command = [sys.executable, "-m", "aeorsync", "sync", str(source), f"{first.url}/many"]
    subprocess.run([*command, "--key", first.key or ""], check=True, stdout=subprocess.DEVNULL)
    total = count * SIZE
    began = time.perf_counter()
    while sum(_held(clients)) > 2.01 * total and time.perf_counter() - began < 300:
        _drop(clients)
        time.sleep(1)
    shares = [held / total for held in _held(clients)]
    worst = max(abs(share * 3 / 2 - 1) for share in shares)
    figures.add(
        "share of the content on each node, off two thirds",
        worst * 100,
        "%",
        "<= 3",
        met=worst <= 0.03,
    )
    figures.tables.append(
        markdown(
            ["node", "of the content"],
            [[x, f"{s:.4f}"] for x, s in zip("abc", shares, strict=True)],
        )
    )


def _reading(
    place: Path, nodes: list[NodeProcess], clients: list[httpx.Client], figures: Figures
) -> None:
    """1 GiB read from a node that keeps it, and from one that does not, in turns."""
    source = place / "big.bin"
    make_big(source)
    put_big(nodes[0], source)
    wait_until(lambda: len({c.get("/sync/status").json()["root_hash"] for c in clients}) == 1, 120)
    time.sleep(3)
    _drop(clients)
    path = "/big.bin"
    is_here = [c.get("/sync/placement", params={"path": path}).json()["is_here"] for c in clients]
    here, elsewhere = nodes[is_here.index(True)], nodes[is_here.index(False)]
    took: dict[str, list[float]] = {"here": [], "elsewhere": []}
    for _ in range(ROUNDS):
        for name, node in (("here", here), ("elsewhere", elsewhere)):
            took[name].append(GIB / 1e6 / get_big(node))
    rates = {name: statistics.median(found) for name, found in took.items()}
    ratio = rates["elsewhere"] / rates["here"]
    figures.add("1 GiB read here", rates["here"], "MB/s", "", met=True)
    figures.add("1 GiB read from elsewhere", rates["elsewhere"], "MB/s", "", met=True)
    figures.add("elsewhere / here", ratio, "", ">= 0.7", met=ratio >= 0.7)


def _death(nodes: list[NodeProcess], clients: list[httpx.Client], figures: Figures) -> None:
    """What readers notice when a node is killed, and when all copies are back."""
    count = measuring.scaled(FILES)
    failed: list[float] = []
    slowest = 0.0
    stop = threading.Event()
    with nodes[0].client() as reader:

        def read() -> None:
            nonlocal slowest
            draw = random.Random(1)
            while not stop.is_set():
                number, at = draw.randrange(count), time.perf_counter()
                answer = reader.get(f"/files/many/{number // 1000}/{number}", timeout=60)
                slowest = max(slowest, time.perf_counter() - at)
                if answer.status_code != 200 or len(answer.content) != SIZE:
                    failed.append(at - killed)

        killed = time.perf_counter()
        thread = threading.Thread(target=read)
        thread.start()
        time.sleep(2)
        killed = time.perf_counter()
        nodes[2].kill()
        left = clients[:2]
        wait_until(lambda: min(_held(left)) >= 0.999 * (count * SIZE + GIB), 600)
        back = time.perf_counter() - killed
        stop.set()
        thread.join()
    last = max(failed, default=0.0)
    figures.add("last failed read after a node was killed", last, "s", "<= 2", met=last <= 2)
    figures.add("slowest read meanwhile", slowest, "s", "", met=True)
    figures.add(f"all copies back, {REPLACE_S} s of them patience", back, "s", "", met=True)
    print(json.dumps({"failed": len(failed)}), file=sys.stderr)


PLACEMENT_WORKS = {"placement": bench_placement}
