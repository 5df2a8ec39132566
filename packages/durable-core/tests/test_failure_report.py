"""What the log and the store say about a failure."""

from durable_core._failure_report import trace_of


def test_an_exception_that_refuses_changes_has_a_trace():
    """RUN-WORK-RETRY: the worker still has to record the failure."""

    class Frozen(Exception):
        def __setattr__(self, name, value):
            raise AttributeError(name)

    assert "Frozen" in trace_of(Frozen())


def test_an_exception_that_cannot_be_read_has_an_empty_trace():
    class Unreadable(Exception):
        def __getattribute__(self, name):
            raise RuntimeError(name)

    assert trace_of(Unreadable()) == ""
