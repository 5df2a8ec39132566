"""For the site's reference: puts the clauses of a docstring behind what a user needs, folded up."""

import re

import griffe  # type: ignore[import-not-found, unused-ignore]

CLAUSE = re.compile(r"^\[([A-Z]{3}-[A-Z-]+)\] (.*(?:\n[ ]+\S.*)*)\n?", re.MULTILINE)
REASON = re.compile(r"^\nReason for ([A-Z]{3}-[A-Z-]+): (.*(?:\n\S.*)*)\n?", re.MULTILINE)
MENTION = re.compile(r"\s*\[([A-Z]{3}-[A-Z-]+)\]")


def in_order(text: str, *, is_contract: bool) -> str:
    """Return the docstring as Markdown, with its clauses as a list at its end."""
    stated = dict(CLAUSE.findall(text))
    for name, reason in REASON.findall(text):
        stated[name] += f" *Why:* {reason}"
    clauses = [f"- **{name}**: {' '.join(said.split())}" for name, said in stated.items()]
    rest = CLAUSE.sub("", REASON.sub("", text)).rstrip()
    if is_contract:  # who reads the contract wants nothing else
        return MENTION.sub(r" (\1)", "\n".join([rest, "", *clauses]))
    rest = MENTION.sub("", rest)
    if not clauses:
        return rest
    return "\n".join(
        [
            rest,
            "",
            '??? note "What exactly is promised"',
            "",
            *(f"    {clause}" for clause in clauses),
        ]
    )


class Clauses(griffe.Extension):  # type: ignore[misc, unused-ignore]
    """Reads every docstring when its module has been read."""

    def on_instance(self, *, obj: griffe.Object, **_: object) -> None:
        """Rewrites the docstring of one module, class, function or attribute."""
        if obj.docstring is not None:
            obj.docstring.value = in_order(
                obj.docstring.value, is_contract=obj.path.startswith("durable_core.contract")
            )
