"""The options that a worker advises give the next worker exactly those queues."""

import argparse
import logging

import pytest
from pasting import each_awkward_name, pasted_options

from durable_flow.worker._arguments import add_arguments, add_extra_arguments
from durable_flow.worker._queue_flags import log_unserved


def parsed(*words):
    parser = argparse.ArgumentParser()
    add_arguments(parser, needs_targets=False)
    add_extra_arguments(parser)
    return parser.parse_args(words)


@each_awkward_name
def test_the_log_names_the_queue_that_needs_a_worker(name, caplog):
    caplog.set_level(logging.INFO)
    log_unserved(["default"], [(name, "send")], [])
    option = caplog.messages[0].partition("need a worker with ")[2].removesuffix(": send")
    assert parsed(*pasted_options(option)).queue == name


@each_awkward_name
def test_the_log_names_all_queues(name, caplog):
    caplog.set_level(logging.INFO)
    log_unserved([f"{name}1"], [("mail", "send")], [])
    option = caplog.messages[-1].partition("write ")[2]
    assert parsed(*pasted_options(option)).queues == [f"{name}1", "mail"]


@each_awkward_name
def test_the_refusal_of_a_repeated_option_names_all_queues(name, capsys):
    with pytest.raises(SystemExit):
        parsed(f"--queue={name}1", "--queue=mail")
    option = capsys.readouterr().err.partition("write ")[2]
    assert parsed(*pasted_options(option)).queues == [f"{name}1", "mail"]
