"""A codec that pickles has stored these paths, so each has to stay importable."""

import pickle

import pytest


@pytest.mark.parametrize(
    ("module", "name"),
    [
        ("_backoff", "Retry"),
        ("_engine.retry", "Retry"),
        ("_engine.retry", "Forever"),
        ("_engine.again", "Again"),
        ("_engine.passes", "PassResult"),
        ("_engine.suspension", "Ended"),
        ("_operations.holds", "Held"),
        *(("_values.notes", f"Noted{kind}") for kind in ("Dict", "List", "Str", "Int", "Float")),
        *(("history._details", name) for name in ("_Carried", "_FailedWithDetails", "_Undecoded")),
    ],
)
def test_a_class_is_found_under_the_path_that_a_pickle_names(module, name):
    stored = f"cdurable_core.{module}\n{name}\n."  # how protocol 0 names a class
    assert pickle.loads(stored.encode()).__name__ == name
