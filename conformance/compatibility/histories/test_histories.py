"""This code goes on from each stop of the release, and ends as the release did."""

from collections.abc import Container
from dataclasses import replace

import pytest

import durable_core
import durable_flow.runtime
from conformance.compatibility import dumps
from conformance.compatibility.cases import TAKES_ALL_STORED_DATA
from conformance.compatibility.histories import corpus, real_stores
from conformance.compatibility.histories.comparison import differences
from conformance.compatibility.histories.layers import LAYERS, RANDOM, scripts_of
from conformance.compatibility.histories.random_programs import BROKEN_RULE
from conformance.compatibility.histories.stage import play

# The release ran an added step although a recorded one lay ahead. In the later stops it has begun
# that step, and so they go on. RUN-HISTORY
HELD = dict.fromkeys(
    ["unpatched, deployed at 10", "unpatched, deployed at 10, notify is down, retried"], range(9)
)

# The numbers of the stops that end differently on purpose, by layer and script. Say why above each.
CHANGED: dict[tuple[str, str], Container[int]] = {
    **{("deploys", name): stops for name, stops in HELD.items()},
    # The release skipped the added step. Until a call is chosen, that is refused. RUN-ADDED-REFUSED
    ("deploys", "unpatched, deployed at 10, cancelled at 20"): range(12),
}

# Of so many stops of a script, the sample takes one.
SAMPLE = dict.fromkeys(LAYERS, 11) | {"agents": 17, RANDOM: 61}

# A killed worker leaves tasks behind, which may be collected while they wait.
pytestmark = pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")


def assert_same_endings(layer, scripts, stops):
    found = []
    for name, script in scripts.items():
        changed = CHANGED.get((layer, name), ())
        found += differences(script, corpus.read(layer)[name], stops, changed)
    assert not found, f"{len(found)} stops end differently:\n" + "\n".join(found[:10])


def steady_scripts(layer):
    """The path of a racy program depends on the order of asyncio's sets, so it is no gate."""
    scripts = scripts_of(layer).items()
    return {name: one for name, one in scripts if layer != RANDOM or not one.program.is_racy}


@pytest.mark.parametrize("layer", [layer for layer in LAYERS if layer != "agents"])
def test_a_few_stops_end_as_under_the_release(layer):
    first = next(iter(steady_scripts(layer).items()))
    assert_same_endings(layer, dict([first]), slice(2, 20, 6))


@pytest.mark.slow
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("layer", LAYERS)
def test_a_sample_of_every_script_ends_as_under_the_release(layer):
    stops = slice(None) if TAKES_ALL_STORED_DATA else slice(1, None, SAMPLE[layer])
    assert_same_endings(layer, steady_scripts(layer), stops)


@pytest.mark.slow
@pytest.mark.parametrize("name", HELD)
def test_an_unpatched_deploy_stays_open_without_acting(name):
    history = corpus.read("deploys")[name]
    for number in HELD[name]:
        ending = play(scripts_of("deploys")[name], history[number][0])
        assert ending.workflows == ["unpatched/1 is open"], number
        assert {"notify", "give back"}.isdisjoint(ending.effects), number


@pytest.mark.slow
@pytest.mark.parametrize(
    ("layer", "name", "kind"),
    [
        ("cleanups", "rental, cancelled at 10, give back is flaky", "sqlite"),
        ("timers", "contract, buyer at 10", "redis"),
        ("holds", "booking, a rival", "postgres"),
        ("checkpoints", "migration, page 1 is flaky", "sqlite"),
        ("children", "sale", "redis"),
        ("jobs", "verify, verify ada is flaky", "postgres"),
        ("sagas", "checkout, cancelled at 12", "sqlite"),
    ],
)
async def test_a_stop_ends_the_same_on_a_real_store(layer, name, kind):
    stop, ending = real_stores.before_last_effect(corpus.read(layer)[name])
    with dumps.empty(kind) as url:
        async with durable_core.open(url) as store:
            assert await real_stores.play_on(store, scripts_of(layer)[name], stop) == ending


def stop_after(layer, name, key):
    """Returns a script, its first stop that has a record, and what the release made of that."""
    history = corpus.read(layer)[name]
    stop, ending = next(one for one in history if key in [key for _, key in one[0].records])
    return scripts_of(layer)[name], stop, ending


def without(stop, key):
    rows = [row for row in stop.store if row[0] != "record" or row[2]["Record"]["key"] != key]
    return replace(stop, store=rows)


class TestTheComparison:
    @pytest.mark.parametrize(
        ("layer", "name", "key"),
        [
            ("basics", "order", "charge"),
            ("checkpoints", "migration", "life:checkpoint:1:copy"),
            ("lost_attempts", "wire", "start:send"),
            ("sagas", "checkout, charge is refusing", "undo: refund"),
        ],
    )
    def test_notices_a_record_that_is_ignored(self, layer, name, key):
        script, stop, ending = stop_after(layer, name, key)
        assert not list(differences(script, [(stop, ending)]))
        assert list(differences(script, [(without(stop, key), ending)]))

    def test_notices_another_idempotency_key(self, monkeypatch):
        script, history = scripts_of("basics")["order"], corpus.read("basics")["order"]
        unrecorded = next(stop for stop, _ in history if stop.outside)
        monkeypatch.setattr(durable_flow.runtime.Run, "idempotency_key", lambda *_: "another")
        assert "charge, with a new key" in play(script, unrecorded).effects

    def test_notices_a_step_that_a_racy_program_repeats(self):
        script, history = scripts_of(RANDOM)["seed 3"], corpus.read(RANDOM)["seed 3"]
        stop = next(stop for stop, _ in history if any(row[0] == "settled" for row in stop.outside))
        (_, _, step) = next(row[1] for row in stop.outside if row[0] == "settled")
        ending = script.essence(play(script, without(stop, step)))
        assert f"{BROKEN_RULE}a recorded step runs again" in ending.effects
