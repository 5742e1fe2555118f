"""The cache stays within its size, and never returns a partial or purged thumbnail."""

from aeorsync.node.thumbnails.cache import ThumbnailCache

JPEG = b"\xff\xd8" + bytes(10_000) + b"\xff\xd9"


def test_the_least_recently_used_thumbnail_is_evicted(tmp_path):
    cache = ThumbnailCache(tmp_path / "cache", max_bytes=30_000)
    for name in "ab":
        cache.put(name, JPEG, cache.generation)
    assert cache.get("a") == JPEG
    cache.put("c", JPEG, cache.generation)
    assert sorted(file.name for file in (tmp_path / "cache").iterdir()) == ["a", "c"]


def test_a_file_that_a_crash_has_cut_short_counts_as_missing(tmp_path):
    (tmp_path / "a").write_bytes(JPEG[:-5])
    assert ThumbnailCache(tmp_path).get("a") is None


def test_a_thumbnail_that_was_begun_before_a_purge_is_not_kept(tmp_path):
    cache = ThumbnailCache(tmp_path / "cache")
    generation = cache.generation
    cache.clear()
    cache.put("a", JPEG, generation)
    assert cache.get("a") is None
