"""Unpacks the samples: data stored by a release, and that release's recorded responses."""

import os
import tarfile
from collections.abc import Iterator
from contextlib import suppress
from decimal import Decimal
from pathlib import Path

import pytest

from tests.support.nodes.processes import NodeProcess
from tests.support.storage.samples import Sample, archives, name_of

pytest.register_assert_rewrite("tests.samples.opening")

XATTR = "SCHILY.xattr."


@pytest.fixture(params=archives(), ids=name_of)
def sample(request: pytest.FixtureRequest, tmp_path: Path) -> Sample:
    with tarfile.open(request.param) as archive:
        archive.extractall(tmp_path)  # noqa: S202  # the archive is trusted
        for member in archive:
            # A float would lose the last digits, and the file would appear modified.
            mtime = int(Decimal(member.pax_headers.get("mtime", member.mtime)) * 10**9)
            os.utime(tmp_path / member.name, ns=(mtime, mtime), follow_symlinks=False)
            for name, value in member.pax_headers.items():
                if name.startswith(XATTR):
                    with suppress(OSError):  # not all disks have extended attributes
                        os.setxattr(tmp_path / member.name, name[len(XATTR) :], value.encode())
    return Sample(tmp_path / "sample")


@pytest.fixture
def node(sample: Sample) -> Iterator[NodeProcess]:
    """A node that runs the current code on the sample's data directory."""
    with NodeProcess(sample.node) as process:
        process.key = sample.facts["key"]
        yield process
