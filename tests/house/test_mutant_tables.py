"""Each mutant still matches the source, and names tests that exist."""

import pytest

from tests.support.checkout import ROOT
from tools import mutants

ALL = mutants.load()


def test_at_least_sixty_mutants_are_defined() -> None:
    assert len(ALL) >= 60


@pytest.mark.parametrize("mutant", ALL, ids=lambda mutant: mutant.name)
def test_mutant_matches_the_source_and_names_existing_tests(mutant: mutants.Mutant) -> None:
    mutants.mutated_source(mutant)
    assert mutant.find != mutant.replace
    for test in mutant.tests:
        path, *names = test.partition("[")[0].split("::")
        assert (ROOT / path).exists()
        definitions = [f"class {name}:" for name in names[:-1]]
        definitions += [f"def {name}(" for name in names[-1:]]
        assert all(definition in (ROOT / path).read_text() for definition in definitions)
