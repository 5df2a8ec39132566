"""An abbreviation of a flag that a release accepted keeps its meaning."""

import argparse
import json
import os

import pytest

from conformance.compatibility.cases import case_in_every_turn
from conformance.compatibility.releases import RELEASES, ROOT
from durable_flow import worker
from durable_flow.worker._abbreviations import prefer_older_flags

# One of each command, with the first version that has it. They show that the command was found.
EXAMPLES = {
    "python -m durable_conformance --ga": "0.1.0",
    "python -m durable_conformance.servers --he": "0.1.0",
    "python -m durable_redis migrate --n": "0.2.0",
    "python -m durable_flow.worker --conc": "0.2.0",
    "durable worker --conc": "0.2.0",
    "manage.py durable_worker --conc": "0.2.0",
    "manage.py flush --da": "0.2.0",
}


def meanings_in(python, environment, tree):
    return json.loads(
        python.output_of(environment, "conformance.compatibility.abbreviations", tree)
    )


@pytest.fixture(scope="module")
def current(python):
    return meanings_in(python, os.environ, ROOT)


@pytest.mark.parametrize(
    "release", [case_in_every_turn(one, "abbreviations") for one in RELEASES.values()]
)
def test_the_abbreviations_of_a_release_mean_the_same(release, checkout, python, current):
    released = checkout(release)
    accepted = meanings_in(python, released.source_environment(), released.tree)
    assert accepted.keys() >= {line for line, since in EXAMPLES.items() if since <= release.version}
    assert {line: current.get(line) for line in accepted} == accepted


def worker_parser(*own_flags):
    parser = argparse.ArgumentParser()
    worker.add_arguments(parser, needs_targets=False)
    for flag in own_flags:
        parser.add_argument(flag)
    worker.add_extra_arguments(parser)
    return parser


def test_an_abbreviation_means_the_oldest_flag_that_it_fits():
    parsed = worker_parser().parse_args(["--o", "a=1", "--o=b=2", "--st", "url", "--ob", "m:f"])
    assert (parsed.options, parsed.store, parsed.observer) == (["a=1", "b=2"], "url", "m:f")


def test_a_flag_of_the_application_keeps_its_abbreviations():
    parser = worker_parser("--bucket")
    parser.add_argument("--profile")
    parsed = parser.parse_args(["--bu", "files", "--pro", "night"])
    assert (parsed.bucket, parsed.profile) == ("files", "night")


def test_a_flag_that_is_not_released_takes_no_abbreviation_from_another():
    parser = argparse.ArgumentParser()
    flags = ["--budget", "--burst", "--bury"]
    for flag in flags:
        parser.add_argument(flag)
    prefer_older_flags(parser, flags)
    parsed = parser.parse_args(["--bu", "1", "--bur", "2", "--bury", "3"])
    assert vars(parsed) == {"budget": "1", "burst": "2", "bury": "3"}


def test_an_abbreviation_of_two_flags_of_one_age_is_refused(capsys):
    with pytest.raises(SystemExit):
        worker_parser("--queue-size").parse_args(["--qu", "1"])
    assert "ambiguous option: --qu could match --queue, --queue-size" in capsys.readouterr().err


def test_the_extra_flags_can_be_added_to_a_group():
    parser = argparse.ArgumentParser()
    worker.add_extra_arguments(parser.add_argument_group("worker"))
    parser.add_argument("--prefix")
    assert parser.parse_args(["--proc", "2"]).processes == 2
    parsed = parser.parse_args(["--pre", "shop", "--preload"])
    assert (parsed.prefix, parsed.preload) == ("shop", True)


@pytest.mark.parametrize("abbreviation", ["--p", "--pr"])
def test_in_a_group_a_new_flag_takes_no_abbreviation_from_another(abbreviation):
    parser = argparse.ArgumentParser()
    worker.add_extra_arguments(parser.add_argument_group("worker"))
    assert parser.parse_args([abbreviation, "2"]).processes == 2
