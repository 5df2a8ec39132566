"""Arranges the clauses of docstrings for the site.

The API reference folds them up behind what a user needs. Engine guarantees shows only them.
"""

import re
from pathlib import Path

import griffe  # type: ignore[import-not-found, unused-ignore]

CLAUSE = re.compile(r"^\[([A-Z]{3}-[A-Z-]+)\] (.*(?:\n[ ]+\S.*)*)\n?", re.MULTILINE)
REASON = re.compile(r"^\nReason for ([A-Z]{3}-[A-Z-]+): (.*(?:\n\S.*)*)\n?", re.MULTILINE)
MENTION = re.compile(r"\s*\[([A-Z]{3}-[A-Z-]+)\]")
CODE = r"(?:\n(?: {4}.*\n)+)"
EXAMPLE = re.compile(rf"^Example of ([A-Z-]+): ((?:.+\n)+)({CODE}*)", re.MULTILINE)
TERM = re.compile(r"(?<![*\w])\*([a-z][a-z ]+)\*")
# These tell an editor's user what to skip. The contract's page says that once, at its top.
FOR_AUTHORS = re.compile(r"\AFor authors of stores: (\w)")
REST_FOR_AUTHORS = "The rest is for authors of stores.\n"
ENTRY = re.compile(r"^::: (\S+)", re.MULTILINE)

# Defaults and types with private names, which a reader could not look up.
SHOWN_AS = {
    "_FOREVER": "Retry.forever()",
    "TimersOf | None": "Callable | None",
    "EntityDecorator | _WithoutSteps | AnyEntity": "Entity",
}

DOCS = Path(__file__).parents[2] / "docs"
ENTRIES = {page: ENTRY.findall(page.read_text("utf-8")) for page in DOCS.rglob("*.md")}
GUARANTEES = set(ENTRIES.pop(DOCS / "implementers/guarantees.md"))
API = {entry for entries in ENTRIES.values() for entry in entries}


def clauses_of(text: str) -> dict[str, str]:
    """Return each clause with its reason as one line of Markdown, by its id."""
    stated = dict(CLAUSE.findall(text))
    for name, reason in REASON.findall(text):
        stated[name] += f" *Why:* {reason}"
    return {name: f"**{name}**: {' '.join(said.split())}" for name, said in stated.items()}


def definitions_in(text: str) -> list[str]:
    """Return the paragraphs that define, in italics, a term which the clauses use."""
    clauses = " ".join(clauses_of(text).values())
    return [
        paragraph
        for paragraph in CLAUSE.sub("", text).split("\n\n")
        if any(re.search(rf"\b{term}\b", clauses) for term in TERM.findall(paragraph))
    ]


def only_clauses(text: str) -> str:
    """Return the clauses of a docstring as Markdown, with their terms and their examples."""
    plain = REASON.sub("", text + "\n")
    examples = {name: (said, code) for name, said, code in EXAMPLE.findall(plain)}
    opening_code = re.search(f"^{CODE}+", plain, re.MULTILINE)
    paragraphs = definitions_in(plain)
    for name, clause in clauses_of(text).items():
        paragraphs.append(clause)
        if name in examples:
            said, code = examples[name]
            if opening_code and not code and "above" in said:
                paragraphs.append(opening_code[0])
            paragraphs.append(f"*Example:* {said}{code}")
    return MENTION.sub(r" (\1)", "\n\n".join(paragraphs))


def in_order(text: str, *, is_contract: bool, is_unfolded: bool) -> str:
    """Return the docstring as Markdown, with its clauses as a list at its end."""
    clauses = [f"- {clause}" for clause in clauses_of(text).values()]
    rest = CLAUSE.sub("", REASON.sub("", text)).replace(REST_FOR_AUTHORS, "").rstrip()
    if is_contract:  # who reads the contract wants nothing else
        rest = FOR_AUTHORS.sub(lambda opening: opening[1].upper(), rest)
        return MENTION.sub(r" (\1)", "\n".join([rest, "", *clauses]))
    rest = MENTION.sub("", rest)
    if not clauses:
        return rest
    fold = "???+" if is_unfolded else "???"
    return "\n".join(
        [
            rest,
            "",
            f'{fold} note "What exactly is promised"',
            "",
            *(f"    {clause}" for clause in clauses),
        ]
    )


def alternatives(annotation: object) -> list[str]:
    """Return the members of a union, or the one type."""
    if isinstance(annotation, griffe.ExprBinOp):
        return [*alternatives(annotation.left), *alternatives(annotation.right)]
    return [str(annotation)]


def result_of_overloads(function: griffe.Function) -> str:
    """Return the types that callers get. The implementation behind overloads says `object`."""
    forms = function.overloads or []
    results = dict.fromkeys(one for form in forms for one in alternatives(form.returns))
    if len(results) > 2:
        results = dict.fromkeys(result.partition("[")[0] for result in results)
    return " | ".join(results)


def spell_out_private_names(function: griffe.Function) -> None:
    """Replace those parts of a signature that `SHOWN_AS` has."""
    function.returns = SHOWN_AS.get(str(function.returns), function.returns)
    for parameter in function.parameters:
        parameter.annotation = SHOWN_AS.get(str(parameter.annotation), parameter.annotation)
        parameter.default = SHOWN_AS.get(str(parameter.default), parameter.default)


class Clauses(griffe.Extension):  # type: ignore[misc, unused-ignore]
    """Reads every docstring when its module has been read."""

    def on_instance(self, *, obj: griffe.Object, **_: object) -> None:
        """Rewrites the docstring of one module, class, function or attribute."""
        if obj.docstring is None:
            return
        if isinstance(obj, griffe.Function) and obj.overloads and "object" in str(obj.returns):
            obj.returns = result_of_overloads(obj)
        if isinstance(obj, griffe.Function):
            spell_out_private_names(obj)
        text = obj.docstring.value
        is_guarantee = obj.path in GUARANTEES
        exports = f"durable_core.{obj.name}", f"durable_flow.runtime.{obj.name}"
        is_exported = not obj.is_module and not API.isdisjoint(exports)
        if is_guarantee and obj.path not in API and not is_exported:
            obj.docstring.value = only_clauses(text)
        else:
            is_contract = obj.path.startswith("durable_core.contract")
            obj.docstring.value = in_order(text, is_contract=is_contract, is_unfolded=is_guarantee)
