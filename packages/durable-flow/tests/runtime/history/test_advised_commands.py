"""A command that a message advises acts on exactly its id, when it is pasted into a shell."""

import pytest
from pasting import between_backticks, each_awkward_name, pasted, pasted_options
from workbench import Workbench

from durable_core import GiveUp
from durable_core.history._commands import command_line, shell_option, shell_word
from durable_flow.runtime import Run, start


def test_an_ordinary_id_has_no_quotes():
    command = command_line("cancel", "order/a-1.b@c", options=["--give-up", "undo:charge"])
    assert command == "durable cancel order/a-1.b@c --give-up undo:charge"


@each_awkward_name
def test_a_command_can_be_copied_out_of_a_message(name):
    message = f"see `{command_line('cancel', f'order/{name}', options=['--give-up', name])}`"
    assert message.isprintable()
    assert "  " not in message  # a browser would show one
    command = between_backticks(message, "durable")
    assert pasted(command) == ["cancel", f"order/{name}", "--give-up", name]


def test_an_id_cannot_pass_for_an_option():
    command = command_line("retry", "--all", options=["--force"])
    assert pasted(command) == ["retry", "--force", "--", "--all"]


@pytest.mark.parametrize("text", ["", "~", "#a", "a!b", "{a,b}", "é 東京", "\t1"])
def test_a_word_stays_one_word(text):
    assert pasted_options(f"first {shell_word(text)} last") == ["first", text, "last"]


@pytest.mark.parametrize(
    ("value", "words"), [("a b", ["--queue", "a b"]), ("-a b", ["--queue=-a b"])]
)
def test_the_value_of_a_flag_cannot_pass_for_a_flag(value, words):
    assert pasted_options(shell_option("--queue", value)) == words


@each_awkward_name
async def test_the_log_keeps_the_quotes_of_a_command_in_a_reason_of_several_lines(name, caplog):
    async def order(run: Run) -> None:
        raise GiveUp(f'the "bank" says:\nsee `{command_line("show", run.workflow)}`')

    bench = Workbench()
    await start(bench.store, f"order/{name}")
    await bench.settle(order)
    (line,) = caplog.messages
    assert line.isprintable()
    assert pasted(between_backticks(line, "durable show")) == ["show", f"order/{name}"]
    assert pasted(line.rpartition("until: ")[2]) == ["retry", f"order/{name}"]
