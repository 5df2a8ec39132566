"""Each clause of the engines is stated once."""

from collections import Counter

from conformance.repository.clauses import ENGINE, stated_in


def test_no_two_modules_of_the_engine_state_one_clause() -> None:
    """A citation that wraps to the start of a line, before more words, reads as a statement."""
    statements = Counter(name for module in ENGINE for name in stated_in(module))
    assert {"RUN-SLEEP", "RUN-SETTLE", "RUN-SKIP-TIME"} <= statements.keys()
    assert [name for name, count in statements.items() if count > 1] == []
