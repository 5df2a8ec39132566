"""A codec that pickles has stored these paths, so each has to stay importable."""

import pickle

import pytest

from durable_core import Retry
from durable_flow.runtime import Again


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


@pytest.mark.parametrize(
    ("value", "module"),
    [(Again(1), "run"), (Retry(), "_backoff"), (Retry.forever(), "_backoff")],
)
def test_a_value_is_pickled_under_the_path_that_stored_pickles_have(value, module):
    stored = pickle.dumps(value, protocol=0)
    assert f"cdurable_core.{module}\n{type(value).__name__}\n".encode() in stored
    assert pickle.loads(stored) == value
