"""Finds the commands that the log, `durable show` and the console offer for a family."""

import html
import re
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace

from conformance.scenarios.operators.command import (
    BACKOFF_ENDS,
    DEADLINE_PASSES,
    LEASE_EXPIRES,
    Command,
)
from conformance.scenarios.operators.desk import Desk
from conformance.scenarios.operators.family import ROOT, Family
from conformance.scenarios.operators.state import State

_VERBS = "answer|cancel|delete|fork|retry|revive|supply|wake"
_PRINTED = re.compile(rf"durable (?:{_VERBS}) \S+/.*?(?=[.,;] |`|\.?$)", re.MULTILINE)
_FORM = re.compile(r'<form method="post" action="(\w+)"[^>]*>(.*?)</form>', re.DOTALL)
_FIELD = re.compile(r'name="(\w+)" value="([^"]*)"')
_VALUES = {"answer": "true", "supply": "null"}


def commands_for(family: Family, state: State) -> list[Command]:
    """Returns each command once, with the words of all its offers."""
    offers = defaultdict[Command, str](str)
    for command in *_offered(state), *_unprompted(state), *_waits(family, state):
        if command.verb in _VALUES:
            command = replace(command, arguments=(*command.arguments[:2], _VALUES[command.verb]))
        if command.verb == "supply" and not state.world.in_doubt:
            continue  # it is offered for a step that took effect
        offers[command] += command.offer
        if command.verb in ("retry", "supply"):
            offers.setdefault(_with_safe_toggled(command), "")
    return [replace(command, offer=offer) for command, offer in offers.items()]


def _with_safe_toggled(command: Command) -> Command:
    flag = "--force" if command.verb == "retry" else "--safe"
    others = tuple(option for option in command.options if option != flag)
    return replace(command, options=others if flag in command.options else (*others, flag))


def printed_in(text: str) -> Iterator[Command]:
    for found in _PRINTED.finditer(text):
        introduction = re.split(r"\n|\. ", text[: found.start()])[-1]
        yield Command.parse(found[0], offer=f"{introduction}{found[0]}\n")


def _offered(state: State) -> Iterator[Command]:
    for member in state.open:
        yield from printed_in(state.shown[member])
        yield from forms_in(member, Desk(state.memory).page_of(member))
    for member in state.failed:
        for line in state.world.log.get(member, ()):
            yield from printed_in(line)


def forms_in(member: str, page: str) -> Iterator[Command]:
    """Yields the command that does the same as each form."""
    for action, form in _FORM.findall(page):
        fields = {name: html.unescape(value) for name, value in _FIELD.findall(form)}
        label = re.sub(r"<[^>]*>", "", form)
        match action:
            case "revive" if "force" in fields:
                yield Command("retry", (fields["workflow"],), ("--force",), label)
            case "revive":
                yield Command("retry", (fields["workflow"],), offer=label)
            case "cancel" if "step" in fields:
                yield Command("cancel", (member,), ("--give-up", fields["step"]), label)
            case "cancel" if "dismiss" in fields:
                yield Command("cancel", (member,), ("--dismiss",), label)
            case "cancel" | "delete":
                yield Command(action, (member,), offer=label)
            case "answer":
                yield Command("answer", (member, fields["key"]), offer=label)
            case "supply":
                yield Command("supply", (member, fields["step"]), ("--safe",), label)
            case "fork":  # each step has this form, so it is no advice
                force = ("--force",) if "force" in fields else ()
                yield Command("fork", (member, fields["new"]), ("--before", fields["step"], *force))
            case _:
                assert action == "send", f"the explorer does not know the form {action}"


def _unprompted(state: State) -> Iterator[Command]:
    """Yields what an operator tries without an offer."""
    for member in state.open:
        yield Command("cancel", (member,))
    for member in state.failed:
        yield Command("retry", (member,))
    if len(state.failed) > 1:
        yield Command.parse("retry --all")
        yield Command.parse("cancel --state failed")


def _waits(family: Family, state: State) -> Iterator[Command]:
    if family.has_deadline and ROOT in state.open and not state.world.is_overdue:
        yield DEADLINE_PASSES
    if state.world.orphans.intersection(state.open):
        yield LEASE_EXPIRES
    if any(map(state.is_in_backoff, state.open)):
        yield BACKOFF_ENDS
