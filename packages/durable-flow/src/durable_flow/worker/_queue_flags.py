"""The queues of the worker command: `--queue`, `--queues`, and those that it does not serve."""

import argparse
import re
from collections.abc import Iterable, Sequence
from itertools import groupby
from operator import itemgetter

from durable_core.backend import risks
from durable_core.engines.records import shell_option
from durable_core.errors import Misconfigured
from durable_flow.runtime.events import log
from durable_flow.runtime.worker._controls import queue_names

# Characters with which other job queues write a list or all queues, as in "a b" or "*".
_FOREIGN_SYNTAX = re.compile(r"[\s,;*|?]")
_NUMBERED = re.compile(r"(.*[:=])\d+")
# Signs that no shell has processed the command: quotation marks, a JSON list or a variable.
_UNEXPANDED = re.compile(r"""["'`\u2018-\u201f\[\](){}<>$%\\]|^=""")


class OneQueue(argparse.Action):
    """The action of `--queue`, which refuses a second queue.

    Other job queues would serve both, whereas argparse would silently keep only the last.
    """

    def __call__(
        self,
        parser: argparse.ArgumentParser,
        namespace: argparse.Namespace,
        values: object,
        option_string: str | None = None,
    ) -> None:
        earlier = getattr(namespace, self.dest, self.default)
        if earlier not in (self.default, values):
            both = shell_option("--queues", f"{earlier},{values}")
            raise argparse.ArgumentError(self, f"takes one queue. To serve several, write {both}")
        setattr(namespace, self.dest, values)


def split_queues(text: str) -> list[str]:
    """Reads the value of `--queues`."""
    return [name.strip() for name in text.split(",")]


def choose_queues(queue: object, queues: Sequence[str] | None) -> list[str] | None:
    """Returns all queues of a command with `--queues`, or else `None`. Raises: `Misconfigured`."""
    if queues is None:
        if isinstance(queue, str):
            _check_one(queue)
        return None
    try:
        # Django's `call_command` passes on text without parsing it.
        names = queue_names(split_queues(queues) if isinstance(queues, str) else queues)
        every = names if queue is None else queue_names([queue, *names])
    except (TypeError, ValueError) as error:
        raise Misconfigured(f"--queues takes names such as mail,reports: {error}") from None
    if isinstance(queue, str):
        _check_one(queue)
    for name in names:
        _check_punctuation(name)
        if _FOREIGN_SYNTAX.search(name) or _has_weight(name, names):
            _refuse(name, "--queues takes names between commas, and has no patterns or weights")
    return every


def _has_weight(name: str, names: Sequence[str]) -> bool:
    """Returns whether a queue's name seems to end in a weight, as in `mail:3,reports:1`.

    Names such as `shard:1,shard:2`, or `tenant:42` alone, do not count.
    """
    numbered = _NUMBERED.fullmatch(name)
    others = [other for other in names if other != name]
    if numbered is None or not others:
        return False
    return not any(other.startswith(numbered[1]) for other in others)


def _check_one(name: str) -> None:
    _check_punctuation(name)
    if "," in name:
        _refuse(name, f"To serve several queues, write {shell_option('--queues', name)}")


def _check_punctuation(name: str) -> None:
    if _UNEXPANDED.search(name):
        _refuse(
            name,
            "Write plain names: without a shell, quotation marks stay and variables are not "
            "expanded",
        )


def _refuse(name: str, advice: str) -> None:
    if not risks.is_accepted("odd-names"):
        raise risks.refusal(
            "odd-names",
            f"this worker would serve one queue with the name {name!r}. {advice}. If your "
            "workflows really are in a queue of this name, keep it",
        )


def log_unserved(
    served: Sequence[str], jobs: Iterable[tuple[str, str]], entities: Iterable[tuple[str, str]]
) -> None:
    """Logs what needs another worker, given the queue and the name of each job and entity."""
    unserved: set[str] = set()
    for kind, declared in ("jobs", jobs), ("entities", entities):
        for queue, pairs in groupby(sorted(declared), key=itemgetter(0)):
            if queue not in served:
                unserved.add(queue)
                names = ", ".join(name for _, name in pairs)
                option = shell_option("--queue", queue)
                log.info("these %s need a worker with %s: %s", kind, option, names)
    every = [*served, *sorted(unserved)]
    # Suggest `--queues` only if no name has a comma, which that flag would split.
    if unserved and split_queues(",".join(every)) == every:
        log.info("to serve all declared jobs, write %s", shell_option("--queues", ",".join(every)))
