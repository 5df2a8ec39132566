"""The recorded histories are never edited, and hold what each layer stores."""

import pytest

from conformance.compatibility.fixture import checksum
from conformance.compatibility.histories import corpus
from conformance.compatibility.histories.layers import LAYERS, RANDOM, scripts_of
from conformance.compatibility.histories.random_programs import BROKEN_RULE

# How the keys of records begin.
KINDS = {
    "basics": "again: failed: sleep: until: clock: life:patch: life:start life:details: life:fork",
    "cleanups": "cancel: cancelled: life:told: life:cut: life:held-up: life:failed-since-cancel",
    "deploys": "life:patch: life:skipped",
    "messages": "inbox: read: until:",
    "timers": "life:order: life:in-except:",
    "holds": "life:hold: life:left: life:lists: durable:limit",
    "checkpoints": "life:checkpoint:",
    "lost_attempts": "start: life:attempt: life:revivable: life:needs-revive",
    "groups": "life:order: life:background: child: life:revives:",
    "children": "child: parent: ended: life:child: life:revives: life:waits: began:",
    "jobs": "on_failure life:bad life:snoozing: life:failed: read:joined sleep:delay",
    "schedules": "until:change read:change clock:woke overlap skip",
    "entities": "life:entity: inbox: life:held-up:",
    "sagas": "undo: durable:begun durable:stopping durable:undoing durable:undone life:saga:",
    "agents": "support- clerk- pay/ life:answered:",
    RANDOM: "life:order: life:hold: life:asked: child: start: read: cancelled:",
}


def stops_of(layer):
    return [stop for history in corpus.read(layer).values() for stop, _ in history]


def test_the_files_are_unchanged():
    files = [corpus.file_of(layer) for layer in LAYERS]
    assert {file.name: checksum(file) for file in files} == corpus.checksums()


@pytest.mark.parametrize("layer", LAYERS)
def test_a_layer_has_its_kinds_of_record(layer):
    keys = {key for stop in stops_of(layer) for _, key in stop.records}
    assert not [one for one in KINDS[layer].split() if not any(key.startswith(one) for key in keys)]


def test_the_holds_have_slots_and_waiters():
    assert {"slot", "waiter"} <= {row[0] for stop in stops_of("holds") for row in stop.store}


def test_the_release_has_stopped_between_an_effect_and_its_record():
    stop, ending = next(one for one in corpus.read("basics")["bare"] if one[0].outside)
    assert stop.records == [("bare/1", "input")]
    assert ending.effects == ["charge", "ship"]


def test_the_release_keeps_the_rules_of_the_random_programs():
    endings = [ending for history in corpus.read(RANDOM).values() for _, ending in history]
    assert not [one for ending in endings for one in ending.effects if one.startswith(BROKEN_RULE)]


@pytest.mark.slow  # it imports the frameworks of the agents
@pytest.mark.parametrize("layer", LAYERS)
def test_each_script_has_its_history(layer):
    assert list(scripts_of(layer)) == list(corpus.read(layer))
