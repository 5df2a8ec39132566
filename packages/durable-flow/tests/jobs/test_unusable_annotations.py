"""A worker warns at its start of a job whose arguments would be refused."""

from functools import wraps

from durable_flow import Finished


class Money:
    """Cannot be stored."""


def test_the_warning_names_the_job_and_the_parameter(bench, caplog):
    @bench.declare
    def pay(invoice: int, amount: Money): ...

    bench.settle(pay)
    (line,) = caplog.messages
    assert "the parameter 'amount' of job pay cannot be used" in line


def test_twin_what_a_decorator_supplies_may_have_any_annotation(bench, caplog):
    def pay(invoice: int, fee: Money | None = None):
        return fee

    job = bench.declare(wraps(pay)(lambda *args, **kwargs: pay(*args, fee=1, **kwargs)))
    handle = job.delay(7)
    bench.settle(job)
    assert (handle.result(), caplog.messages) == (Finished(1), [])


def test_twin_a_class_may_be_defined_after_the_start_of_a_worker(bench, monkeypatch):
    @bench.declare
    def pay(amount: "Cents"):  # noqa: F821
        return amount

    bench.settle(pay)
    monkeypatch.setitem(globals(), "Cents", int)
    handle = pay.delay(7)
    bench.settle(pay)
    assert handle.result() == Finished(7)
