"""Rebuilds an exception from a record that names classes."""

from durable_core import StepFailed
from durable_core.history._classes import MissingClasses
from durable_core.history._exception_form import form_of_exception, rebuild


def rebuilt(form):
    return rebuild("order/1", "ship", form, MissingClasses())


def test_a_class_that_is_gone_is_replaced_by_its_base():
    """RUN-CAUGHT-CLASS: or by `StepFailed`."""
    form = form_of_exception(ConnectionError("away"))
    with_base = rebuilt(form | {"classes": ["gone:Away", *form["classes"]]})
    assert isinstance(with_base, ConnectionError)
    assert (type(with_base).__name__, str(with_base)) == ("Away", "away")
    alone = rebuilt(form | {"classes": ["gone:Away"]})
    assert isinstance(alone, StepFailed)
    assert (alone.kind, alone.message) == ("Away", "away")


def test_a_class_with_the_name_of_its_base_keeps_its_other_bases():
    """RUN-CAUGHT-CLASS: and the base does not get them."""

    class PlainError(ConnectionError):
        __module__, __qualname__ = "builtins", "ConnectionError"

    class ImpatientError(TimeoutError, ConnectionError):
        __module__, __qualname__ = "builtins", "ConnectionError"

    class AwayError(PermissionError, ConnectionError):
        __module__, __qualname__ = "builtins", "ConnectionError"

    for kind in PlainError, ImpatientError, AwayError, ConnectionError:
        replayed = rebuilt(form_of_exception(kind("away")))
        assert isinstance(replayed, kind)
    assert type(replayed) is ConnectionError


def test_such_a_class_may_have_got_another_base_since():
    class RefusedError(PermissionError, TimeoutError, BufferError):
        __module__, __qualname__ = "builtins", "BufferError"

    classes = ["BufferError", "TimeoutError", "OSError", "BufferError"]
    form = {"classes": [f"builtins:{name}" for name in classes], "text": "full"}
    assert isinstance(rebuilt(form), RefusedError)


def test_a_record_cannot_name_a_class_that_is_no_exception():
    """RUN-CAUGHT-CLASS: nothing else is instantiated."""
    form = {"classes": ["builtins:KeyError"], "text": "x"}
    named = {"attributes": {"thing": {"class": "fractions:Fraction", "value": 1}}}
    assert vars(rebuilt(form | named).thing) == {}
    assert isinstance(rebuilt(form | {"classes": ["builtins:dict"]}), StepFailed)
