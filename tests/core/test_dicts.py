"""A bounded dictionary evicts the item that was assigned longest ago."""

from aeorsync.core.dicts import BoundedDict


def test_reading_an_item_does_not_save_it_from_eviction() -> None:
    items = BoundedDict[str, int](2)
    items.update(a=1, b=2)
    assert (items["a"], items.get("a"), items.setdefault("a", 9)) == (1, 1, 1)
    items["c"] = 3
    assert items == {"b": 2, "c": 3}


def test_assigning_an_item_again_makes_it_the_newest_and_evicts_nothing() -> None:
    items = BoundedDict[str, int](2)
    items.update(a=1, b=2)
    items["a"] = 3
    assert list(items.items()) == [("b", 2), ("a", 3)]


def test_every_way_to_add_items_respects_the_limit() -> None:
    items = BoundedDict[str, int](2)
    items.update(a=1, b=2, c=3)
    items.setdefault("d", 4)
    items |= {"e": 5}
    assert items == {"d": 4, "e": 5}


def test_an_assignment_survives_another_thread_that_clears_the_dictionary() -> None:
    class ClearedMeanwhile(BoundedDict[str, int]):
        def move_to_end(self, key: str) -> None:
            self.clear()
            super().move_to_end(key)

    items = ClearedMeanwhile(2)
    items["a"] = 1
    assert items == {}
