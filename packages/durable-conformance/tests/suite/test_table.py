"""A new method of the contract enters the table of calls, or says here why it does not."""

from typing import Protocol, get_args

from durable_conformance._models.programs import table
from durable_conformance._models.programs.examples import WITH_A_VALUE, Own, Scene
from durable_conformance._store_clauses import store_clauses
from durable_conformance._suite._scenes import SCENES
from durable_core import contract

ROWS = {*table.WRITE_ROWS}.union(*((*mix.reads, *mix.lists) for mix in table.MIXES.values()))
OF_THE_CHECKPOINTER = "Checkpointer Excerpts Streams StreamEnd Places RecordSearch ValueSearch"
HALVES = dict.fromkeys(OF_THE_CHECKPOINTER.split(), "checkpointer.") | {"Scheduler": "scheduler."}
NOT_OF_THE_STORE = {"advance", "lose"}  # the clock and the server make them
FREE_AFTER_A_LOSS = {  # they write nothing that a replay reads
    *("tag", "checkpointer.publish"),
    *("checkpointer.enter", "checkpointer.leave", "acquire", "vacate"),
}
EXCLUDED = {
    "it is a codec's, and programs run with two codecs": """
        CheckpointCodec.encode CheckpointCodec.decode HidingCodec.hides_values
    """,
    "no other call changes its answer": """
        Checkpointer.roundtrip Checkpointer.describe Scheduler.lease Scheduler.describe
        Durable.describe StandIn.is_test_double NamedQueue.queue Coded.coding OwnClock.monotonic
        Footed.footings Guarded.senders Filer.can_file
    """,
    "the machine itself calls it": """
        Durable.checkpointer Durable.scheduler Scheduler.now QueueViews.in_queue
    """,
    "it decides only how long a caller waits": """
        Durable.watch Watcher.watch Watchable.watching Affinity.prefer
    """,
    "a store may decline any call, so no model knows its answer: see `finishing`": """
        Finisher.finish_with
    """,
    "an estimate has no one right value": """
        CountEstimator.estimate_counts QueueEstimator.estimate_queues
    """,
    "it needs a transaction of the application, as in `guest` and `open_transactions`": """
        Host.guest Host.wait_for_guests Guest.joined Guest.apply GuestPublisher.publish_in
        Joiner.joined JoinedReader.last_records JoinedAge.age_of CommitExplainer.explain_commit
        SingleWriter.step_turn SingleWriter.is_locked_by_caller WorkflowLocks.refuse_callers_lock
    """,
}


def test_every_method_of_every_protocol_has_a_row_or_a_reason():
    in_the_table = {row.method for row in ROWS}
    without_a_row = {
        f"{name}.{method}"
        for name, kind in vars(contract).items()
        if isinstance(kind, type) and Protocol in kind.__bases__
        for method in vars(kind)
        if not method.startswith("_") and HALVES.get(name, "") + method not in in_the_table
    }
    assert without_a_row == {name for names in EXCLUDED.values() for name in names.split()}


def test_every_write_has_an_example():
    """`sweep` names no workflow, so `Purge` judges it."""
    without = table.WRITES - {row.method for row in ROWS if row.examples}
    assert without == {*NOT_OF_THE_STORE, "sweep"}


def test_every_call_is_interrupted():
    """An example or a variant is all that it takes to meet rivals, losses and drops."""
    assert {*table.WRITE_ROWS, *table.READ_ROWS} == ROWS
    interrupted = {row.method for row in ROWS if row.examples or row.variants}
    assert {row.method for row in ROWS} - interrupted == NOT_OF_THE_STORE


def test_every_write_of_a_value_can_be_large():
    def has_value(row):
        return any(one in WITH_A_VALUE for call in row.examples for one in call.args)

    with_a_value = {row.method for row in ROWS if table._value in row.args}
    assert with_a_value <= {row.method for row in ROWS if has_value(row)}


def test_every_call_of_a_pass_says_what_a_loss_does_to_it():
    of_a_pass = {
        row.method
        for row in ROWS
        for call in row.examples
        if {Own.TURN, Own.HOLDER} & {*call.args[:1]}
    }
    assert of_a_pass == {*table.AFTER_A_LOSS, *table.RELEASES, *FREE_AFTER_A_LOSS}


def test_every_scene_is_prepared_and_used():
    used = {
        scene
        for row in ROWS
        for example in (*row.examples, *row.variants)
        for scene in (*example.scenes, *row.contested)
    }
    assert used == set(SCENES) == set(get_args(Scene))


def test_every_row_names_a_clause():
    assert {row.clause for row in ROWS} <= store_clauses().keys()
