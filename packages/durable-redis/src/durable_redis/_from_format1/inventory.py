"""Which keys of format 1 a namespace has.

A `RedisDurable` and a scheduler had the tags of today, without escapes: `{namespace}`, or
`{namespace:0}` and so on. A standalone checkpointer had `{namespace:workflow}:r`, `:c` and `:a`. So
`{a:1}` may be a namespace, a partition or a workflow.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from urllib.parse import unquote

from durable_redis._format import own_tag
from durable_redis._schema import Layout

_KEY = re.compile(rb"(\{[^}]*\})(.*)", re.DOTALL)
_OF_WORKFLOW = re.compile(r":([rcal]):(.+)", re.DOTALL)
# A queue's keys, except its notification list, which alone does not show that a queue exists.
_OF_QUEUE = re.compile(r":q:(.+):([zdxsl])", re.DOTALL)


@dataclass(frozen=True)
class OldWorkflow:
    """The keys of a workflow in format 1.

    With `may_be_shared` they may belong to another namespace, and are copied instead of moved.
    """

    workflow: str
    tag: str
    records: bytes
    claim: bytes
    nonces: bytes
    may_be_shared: bool = False


@dataclass(frozen=True)
class OldQueue:
    """A queue in one partition."""

    name: str
    tag: str

    def key(self, part: str) -> bytes:
        """Returns the queue's key with a suffix."""
        return f"{self.tag}:q:{self.name}:{part}".encode()


@dataclass(frozen=True)
class ApplicationKey:
    """A key of the application: its name from `hash_key` in format 1, and its name in format 2."""

    source: bytes
    target: bytes
    may_be_shared: bool = False


class Inventory:
    """Sorts the keys that SCAN found.

    `tags` has the namespace's own tags of format 1, each with its tag in format 2.
    """

    def __init__(self, layout: Layout, tags: dict[str, str], keys: Iterable[bytes]) -> None:
        self._layout, self._tags = layout, tags
        self.queues = set[OldQueue]()
        self.streams = set[str]()
        self.other_queue_tags = set[str]()
        self._workflows = set[tuple[str, str]]()
        self._converted = set[tuple[str, str]]()
        self._own_tags = set[str]()
        self._other_tags = set[str]()
        self._application_keys = list[tuple[str, bytes]]()
        for key in keys:
            if match := _KEY.fullmatch(key):
                self._add(match[1].decode(errors="replace"), match[2])

    def _add(self, tag: str, rest: bytes) -> None:
        name = rest.decode(errors="replace")
        queue = _OF_QUEUE.fullmatch(name)
        if name.startswith("/"):
            self._application_keys.append((tag, rest[1:]))
        elif name in (":r", ":c", ":a"):
            self._own_tags.add(tag)
        elif tag not in self._tags:
            self._other_tags.add(tag)
            if queue:
                self.other_queue_tags.add(tag)
        elif queue:
            self.queues.add(OldQueue(queue[1], tag))
            if queue[2] == "s":
                self.streams.add(queue[1])
        elif workflow := _OF_WORKFLOW.fullmatch(name):
            found = self._converted if workflow[1] == "l" else self._workflows
            found.add((tag, workflow[2]))

    def workflows(self) -> list[OldWorkflow]:
        """Returns the workflows of a `RedisDurable` that have no list of records yet."""
        return [
            OldWorkflow(
                workflow,
                tag,
                *_keys(f"{tag}:r:{workflow}", f"{tag}:c:{workflow}", f"{tag}:a:{workflow}"),
            )
            for tag, workflow in self._workflows - self._converted
        ]

    def split_workflows(self, *, with_shared: bool) -> list[OldWorkflow]:
        """Returns the workflows of a standalone checkpointer."""
        return [
            OldWorkflow(
                workflow,
                tag,
                *_keys(f"{tag}:r", f"{tag}:c", f"{tag}:a"),
                may_be_shared=_is_ambiguous(tag),
            )
            for tag in self._own_tags
            if (workflow := self._workflow_of(tag)) and (with_shared or not _is_ambiguous(tag))
        ]

    def application_keys(self) -> list[ApplicationKey]:
        """Returns the application's keys under the tags that get another name."""
        return [
            ApplicationKey(f"{tag}/".encode() + name, f"{self._tags[tag]}/".encode() + name)
            for tag, name in self._application_keys
            if self._tags.get(tag, tag) != tag
        ]

    def split_application_keys(self, *, with_shared: bool) -> list[ApplicationKey]:
        """Returns the application's keys beside the workflows of a standalone checkpointer."""
        found = list[ApplicationKey]()
        for tag, name in self._application_keys:
            workflow = self._workflow_of(tag)
            has_records = tag in self._own_tags
            is_partition = tag in self._tags or tag in self._other_tags
            if workflow and (has_records or not is_partition):
                target = f"{self._layout.hash_key(workflow, workflow)}:".encode() + name
                may_be_shared = _is_ambiguous(tag) or is_partition or not has_records
                if with_shared or not may_be_shared:
                    found.append(ApplicationKey(f"{tag}/".encode() + name, target, may_be_shared))
        return found

    def _workflow_of(self, tag: str) -> str | None:
        """Returns the workflow of this namespace that had this tag to itself, if any."""
        namespace = self._layout.namespace
        workflow = unquote(tag[len(namespace) + 2 : -1])
        return workflow if own_tag(namespace, workflow) == tag else None


def _is_ambiguous(tag: str) -> bool:
    """Returns whether there are several ways to divide a tag into namespace and workflow."""
    return tag.count(":") > 1


def _keys(records: str, claim: str, nonces: str) -> tuple[bytes, bytes, bytes]:
    return records.encode(), claim.encode(), nonces.encode()
