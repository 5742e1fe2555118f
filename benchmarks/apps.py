"""Measures the poll for changes and the upload in parts of the Nextcloud apps."""

import hashlib
import os
import statistics
import time
from collections.abc import Iterable
from contextlib import closing
from pathlib import Path

from benchmarks import measuring, web_servers
from benchmarks.arithmetic import ratio
from benchmarks.growth import path_of, seed
from benchmarks.measuring import Figures, NodeProcess, WrongError
from benchmarks.recording import markdown
from tests.support.api.apps import FILES, UPLOADS

PART_SIZE = 10 << 20
POLL = b'<propfind xmlns="DAV:"><prop><getetag/></prop></propfind>'
Request = tuple[str, str, object, dict[str, str]]


def time_requests(node: NodeProcess, requests: Iterable[Request]) -> list[float]:
    """Send requests on one connection, and return the seconds that each took."""
    seconds = []
    with closing(measuring.connect(node)) as connection:
        for method, url, body, headers in requests:
            began = time.perf_counter()
            connection.request(method, url, body, measuring.headers_of(node) | headers)
            reply = connection.getresponse()
            text = reply.read()
            seconds.append(time.perf_counter() - began)
            if reply.status >= 300:
                raise WrongError(f"{method} {url} answered {reply.status}: {text!r}")
    return seconds


def time_small_request(node: NodeProcess, *, is_poll: bool) -> float:
    poll = ("PROPFIND", f"{FILES}/", POLL, {"depth": "0"})
    request = poll if is_poll else ("GET", f"/files{path_of('wide', 0)}", None, {})
    return statistics.median(time_requests(node, [request] * 500))


def time_upload(node: NodeProcess, *, in_parts: bool) -> float:
    """Upload new random content with its SHA-1, as the desktop app does."""
    size, sha1 = measuring.scaled(measuring.GIB), hashlib.sha1(usedforsecurity=False)
    parts = [os.urandom(min(PART_SIZE, size - at)) for at in range(0, size, PART_SIZE)]
    for part in parts:
        sha1.update(part)
    target, checksum = f"{FILES}/{sha1.hexdigest()}", {"oc-checksum": f"SHA1:{sha1.hexdigest()}"}
    if in_parts:
        requests = [
            ("MKCOL", f"{UPLOADS}/up", None, {}),
            *(("PUT", f"{UPLOADS}/up/{number}", part, {}) for number, part in enumerate(parts)),
            ("MOVE", f"{UPLOADS}/up/.file", None, {"destination": target, **checksum}),
        ]
    else:
        requests = [("PUT", target, parts, {"content-length": str(size), **checksum})]
    os.sync()
    return sum(time_requests(node, requests))


def bench_apps(folder: Path, figures: Figures) -> None:
    """Compare the requests of the apps with plain ones, on a node with 100,000 files."""
    seed(folder / "apps-node", "wide", measuring.scaled(100_000))
    comparisons = (
        ("Poll for changes, against a GET of 1 KiB", 2, time_small_request, "is_poll"),
        ("1 GiB in parts of 10 MiB, against one PUT", 1.5, time_upload, "in_parts"),
    )
    rows = []
    with NodeProcess(folder / "apps-node") as node:
        web_servers.await_idle(web_servers.ours(node))
        for name, target, measure, option in comparisons:
            app, plain = {}, {}
            for turn in range(figures.wanted.rounds):
                plain[turn], app[turn] = (measure(node, **{option: on}) for on in (False, True))
            times = ratio(app, plain)
            spread, is_met = (times.low, times.high), times.median <= target
            figures.add(name, times.median, "x", f"<= {target}", met=is_met, spread=spread)
            medians = (f"{statistics.median(row.values()) * 1000:,.2f}" for row in (app, plain))
            rows.append(
                [name, *medians, f"{times.median:.2f} ({spread[0]:.2f} to {spread[1]:.2f})"]
            )
        peak = measuring.peak_mib(node)
        figures.add("peak memory of the node", peak, "MiB", "< 300", met=peak < 300)
    figures.tables.append(markdown(["", "app, ms", "plain, ms", "ratio (range)"], rows))


APP_WORKS = {"apps": bench_apps}
