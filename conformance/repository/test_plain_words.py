"""Tooltips and the CLI's help use the words of the guides, and not those of the engine."""

import argparse
import inspect
import re
from collections.abc import Iterator

import click
import pytest

import durable_core.errors
import durable_flow
from durable_console._cli import main
from durable_flow.worker._arguments import add_arguments, add_extra_arguments

CLAUSE = r"\b(?:CKP|SCH|DUR|CAT|STR|PLC|STA|TAG|QUE|LIM|GST|AFF|FIL|CDC|ANY|RUN)-[A-Z]+"
# The verb "to pass" is fine. The noun follows one of these words, or begins a sentence as a plural.
_BEFORE_NOUN = (
    r"a|an|the|this|each|every|any|no|one|another|its|first|last|next|same|current|earlier|later"
    r"|new|running|concurrent|many|of|per"
)
ENGINE_WORDS = re.compile(
    rf"{CLAUSE}|(?i:\bclaim\w*|\b(?:{_BEFORE_NOUN})\s+pass(?:es)?\b|\bpass(?:es)?\s+(?:of|that)\b)"
)


def docstrings() -> Iterator[tuple[str, str]]:
    """Yields those of what `durable_flow` exports, of their members, and of core's errors."""
    members = inspect.getmembers(durable_flow, lambda value: not inspect.ismodule(value))
    exports = {name: value for name, value in members if not name.startswith("_")}
    errors = inspect.getmembers(durable_core.errors, inspect.isclass)
    exports |= {name: kind for name, kind in errors if issubclass(kind, BaseException)}
    exports["workflow"] = type(durable_flow.workflow)
    for name, export in exports.items():
        yield name, export.__doc__ or ""
        if inspect.isclass(export):
            for member_name, member in members_of(export):
                yield f"{name}.{member_name}", member.__doc__ or ""


def members_of(kind: type) -> Iterator[tuple[str, object]]:
    """Yields the public methods and properties, except those of the contract for stores."""
    for base in kind.__mro__:
        is_protocol = getattr(base, "_is_protocol", False)
        if base.__module__.startswith("durable_") and not is_protocol:
            for name, member in vars(base).items():
                is_public = name == "__call__" or not name.startswith("_")
                if is_public and (inspect.isroutine(member) or isinstance(member, property)):
                    yield name, member


def help_texts(command: click.Command, path: str) -> Iterator[tuple[str, str]]:
    yield path, command.get_help(click.Context(command))
    if isinstance(command, click.Group):
        for name, inner in command.commands.items():
            yield from help_texts(inner, f"{path} {name}")


def engine_words_in(texts: dict[str, str]) -> dict[str, list[str]]:
    return {name: found for name, text in texts.items() if (found := ENGINE_WORDS.findall(text))}


def test_no_tooltip_has_a_word_of_the_engine():
    texts = dict(docstrings())
    assert {"Run.step", "BlockingClient.start", "workflow.__call__", "Fenced"} <= texts.keys()
    assert engine_words_in(texts) == {}, "say what the caller sees, and move clauses to the module"


def test_no_help_has_a_word_of_the_engine():
    worker = argparse.ArgumentParser()
    add_arguments(worker)
    add_extra_arguments(worker)
    texts = dict(help_texts(main, "durable")) | {"durable worker": worker.format_help()}
    assert "--max-runs" in texts["durable worker"]
    assert "durable queue pause" in texts
    assert engine_words_in(texts) == {}


@pytest.mark.parametrize(
    ("text", "is_found"),
    [
        ("The same on every\n    pass.", True),
        ("Passes that are running continue.", True),
        ("The claim is extended.", True),
        ("Nothing was written. [CDC-REFUSE]", True),
        ("It is read-only unless you pass --write.", False),
        ("`delay` passes them as you wrote them.", False),
    ],
)
def test_the_nouns_are_found_and_the_verb_is_not(text, is_found):
    assert bool(ENGINE_WORDS.search(text)) is is_found
