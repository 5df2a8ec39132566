"""The rules by which a command, or a line of the log, does what it says."""

from collections.abc import Iterator

from conformance.scenarios.operators import phrases
from conformance.scenarios.operators.family import ROOT
from conformance.scenarios.operators.fates import FAILURES, INTERRUPTIONS
from conformance.scenarios.operators.move import Move
from conformance.scenarios.operators.offers import printed_in
from conformance.scenarios.operators.rules import Rule
from conformance.scenarios.operators.world import Attempt


def accepts_what_it_offers(move: Move) -> Iterator[str]:
    if move.command.offer and not move.reply.is_accepted and not _is_retry_of_log(move):
        yield f"the offered {move.command.verb} is refused"


def _is_retry_of_log(move: Move) -> bool:
    """The log knows neither the family nor later commands, and leaves the check to the retry."""
    command, before = move.command, move.before
    if command.verb != "retry" or command.workflow not in before.shown:
        return False
    is_logged = command in printed_in("\n".join(before.world.log.get(command.workflow, ())))
    return is_logged and command not in printed_in(before.shown[command.workflow])


def denies_no_cleanup(move: Move) -> Iterator[str]:
    lines = [line for line in move.lines if line.startswith(f"{ROOT}: ")]
    if "refund" in move.after.world.done and any(map(phrases.NO_CLEANUP.search, lines)):
        yield "the log says that a refunded order has had no cleanup"


def gives_up_as_said(move: Move) -> Iterator[str]:
    member, call = move.command.workflow, move.command.given_up
    below = move.before.descendants(member, call)
    if any(one.workflow in below or one == (member, call) for one in _retried(move)):
        yield "a call that is given up runs again"
    elif member in move.after.failed:
        advice = "\n".join([move.after.shown[member], *move.lines])
        if move.command in printed_in(advice):
            yield "giving up changes nothing"


def retries_as_said(move: Move) -> Iterator[str]:
    member = move.command.workflow
    if member not in move.before.failed:
        return
    if phrases.RETRY_IS_FUTILE.search(move.before.shown[member] + move.reply.text):
        if _retried(move) and not move.fates.include(FAILURES) and member not in move.after.failed:
            yield "a retry cures what it is said not to"
    elif _is_idle(move) and not any(map(phrases.RETRY_IS_FUTILE.search, move.lines)):
        yield "a retry runs nothing, and nothing says so"


def cancels_as_said(move: Move) -> Iterator[str]:
    member, said = move.command.workflow, move.reply.text
    counted = move.before.world.counted
    stays_failed = member in move.after.failed and not move.fates.include(FAILURES)
    if phrases.ENDS_IT.search(move.command.offer) and stays_failed:
        yield "the command to end it does not"
    is_explained = counted or phrases.RETRY_IS_FUTILE.search(move.before.shown[member])
    if phrases.CANCEL_ACTS.search(said) and _is_idle(move) and not is_explained:
        yield "cancel promises a retry or an end, and nothing happens"
    repeats_counted = any(one.service in counted for one in _retried(move))
    if phrases.ONLY_A_RETRY_RUNS.search(said) and repeats_counted:
        yield "cancel runs what only a retry is said to"


def forks_as_said(move: Move) -> Iterator[str]:
    _, fork = move.command.arguments
    if move.command.offer and fork in move.after.failed and not move.fates.include(FAILURES):
        yield "the offered fork fails"


def _retried(move: Move) -> list[Attempt]:
    return [attempt for attempt in move.attempts if attempt in move.before.world.failing]


def _is_idle(move: Move) -> bool:
    """Returns whether the command's workflow has failed as before, and nothing has run.

    A `gather` at any level may move on to its next failed child: see `docs/how-to/parallel.md`.
    """
    member, before, after = move.command.workflow, move.before, move.after
    if move.attempts or member not in after.failed or before.look != after.look:
        return False
    family = member, *set(before.descendants(member)).intersection(before.failed, after.failed)
    return all(before.members[one].reason == after.members[one].reason for one in family)


_BY_VERB = {"retry": retries_as_said, "cancel": cancels_as_said, "fork": forks_as_said}


def rules_for(move: Move) -> list[Rule]:
    rules = [accepts_what_it_offers, denies_no_cleanup]
    command = move.command
    if not command.workflow or not move.reply.is_accepted or move.fates.include(INTERRUPTIONS):
        return rules
    if command.given_up:
        rules.append(gives_up_as_said)
    elif command.verb in _BY_VERB:
        rules.append(_BY_VERB[command.verb])
    return rules
