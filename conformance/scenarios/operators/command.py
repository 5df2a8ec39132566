"""`Command`: what an operator types, or waits for."""

import shlex
from dataclasses import dataclass, field

_OPTIONS_WITH_A_VALUE = "--give-up", "--before", "--state"


@dataclass(frozen=True)
class Command:
    """A line such as `durable retry order/1 --force`.

    Attributes:
        arguments: The workflow comes first. A bulk command has none.
        offer: The words by which the product offers it, if it does.
    """

    verb: str
    arguments: tuple[str, ...] = ()
    options: tuple[str, ...] = ()
    offer: str = field(default="", compare=False)

    @classmethod
    def parse(cls, line: str, offer: str = "") -> Command:
        verb, *rest = shlex.split(line.removeprefix("durable "))
        arguments, options = [], []
        words = iter(rest)
        for word in words:
            if word in _OPTIONS_WITH_A_VALUE:
                options += word, next(words)
            elif word == "--keep-children":  # the desk adds it to each deletion
                continue
            elif word.startswith("--"):
                options.append(word)
            else:
                arguments.append(word)
        return cls(verb, tuple(arguments), tuple(options), offer)

    def __str__(self) -> str:
        return shlex.join([self.verb, *self.arguments, *self.options])

    @property
    def workflow(self) -> str | None:
        return self.arguments[0] if self.arguments else None

    @property
    def is_safe(self) -> bool:
        """Whether it checks for cautions: a retry does by default, and `supply` on request."""
        if self.verb == "retry":
            return "--force" not in self.options
        return "--safe" in self.options

    @property
    def given_up(self) -> str | None:
        if "--give-up" not in self.options:
            return None
        return self.options[self.options.index("--give-up") + 1]


# These are no commands of the CLI.
START = Command("start")
LEASE_EXPIRES = Command("lease-expires")
BACKOFF_ENDS = Command("backoff-ends")
DEADLINE_PASSES = Command("deadline-passes")
