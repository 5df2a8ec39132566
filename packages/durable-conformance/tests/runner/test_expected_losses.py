"""A green run logs no error about the losses that it causes."""

import logging

from durable_conformance import check
from mutants.footed import FootedHarness


def test_only_losses_of_the_suite_are_kept_out_of_the_log(caplog):
    report = check(FootedHarness, only="a_repeat_of_an_earlier_record")
    assert [result.verdict for result in report.results] == ["held"]
    assert caplog.messages == []

    logging.getLogger("durable_core").error("order: the store has lost records")
    assert len(caplog.messages) == 1
