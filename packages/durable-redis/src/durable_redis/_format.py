"""Recognizes data of format 1."""

import re
from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple, cast

from redis.exceptions import NoPermissionError, ResponseError

from durable_core.errors import NotEncodable
from durable_core.keys import FORMAT
from durable_redis._coding import RedisCoding, parts, text
from durable_redis._connection import Reply
from durable_redis._schema import Layout, tags_of
from durable_redis._server import Server, together

# The suffix of a key which says that no workflow of format 1 is left under a hash tag of its own.
SEARCHED_MARKER = ":layout:searched"
# Pages of SCAN on each server, at most, so that opening stays fast on a server with many keys.
_PAGES = 10
_FORMAT_RECORD = f"{FORMAT}\0".encode()
_ESCAPED = str.maketrans({"%": "%25", "{": "%7B", "}": "%7D"})


class Found(NamedTuple):
    """What `lua/format.lua` finds under a tag."""

    layout: str = ""
    state: str = ""
    was_searched: bool = False

    @property
    def is_current(self) -> bool:
        """Whether the tag was prepared by a release that stores its version, unlike format 1."""
        return ", version " in self.layout


class FormatProbe:
    """Looks for data of format 1.

    In that format a standalone checkpointer gave each workflow a tag of its own, and only SCAN
    finds those. Where the server has too many keys for that, or refuses it, such a checkpointer
    (`is_split`) looks for each workflow when it first uses it.
    """

    def __init__(
        self, server: Server, layout: Layout, coding: RedisCoding, *, is_split: bool = False
    ) -> None:
        self.server, self.layout, self.coding, self.is_split = server, layout, coding, is_split
        self.may_hide_workflows = is_split
        self._has_met_one = False

    async def is_migration_needed(self) -> bool:
        """Returns whether there is data of format 1, or a migration that has not ended."""
        # Format 1 did not escape its hash tags. Those tags are probed first, since a concurrent
        # migration empties them.
        old_tags = [
            tag
            for tag in tags_of(self.layout.namespace, self.layout.partitions)
            if tag not in self.layout.tags
        ]
        unescaped = await self.probe(old_tags)
        found = await self.probe(self.layout.tags)
        for one in found:
            self.layout.check_version(one.layout)
        if any(one.state for one in found) or any(
            one.state and not one.is_current for one in unescaped
        ):
            return True
        if found[0].was_searched:
            self.may_hide_workflows = False
            return False
        if self.is_split:
            return self._has_met_one or await self._search(_PAGES)
        return not found[0].layout and await self._search(1)

    async def probe(self, tags: Sequence[str]) -> list[Found]:
        """Returns what is under each tag, in one round trip."""
        return await together([self._probe(tag) for tag in tags])

    async def _probe(self, tag: str) -> Found:
        queue = self.layout.queue
        names = [
            ":layout",
            ":queues",
            ":layout:migration",
            SEARCHED_MARKER,
            ":i",
            ":u",
            ":m",
            *(f":q:{queue}:{part}" for part in "zdxbs"),
        ]
        keys = tuple(f"{tag}{name}".encode() for name in names)
        try:
            layout, state, marker = parts(
                await self.server.run_unchecked("format", keys, queue, f"{tag}:r:", f"{tag}:l:")
            )
        except NoPermissionError:
            return Found()  # this user never had access to these keys
        return Found(text(layout), text(state), marker == 1)

    async def _search(self, pages: int) -> bool:
        """Returns whether some pages of the server's keys show a workflow with a tag of its own."""
        namespace = self.layout.namespace
        try:
            keys, is_complete = await self.server.scan(
                f"{{{glob_escaped(namespace)}:*}}:[rc]", pages
            )
        except ResponseError:
            return False  # SCAN is refused
        if not self.is_split:  # an id with a colon may be a workflow of a longer namespace
            start = len(f"{{{namespace}:".encode())
            return any(b":" not in key[start:-2] for key in keys if key.count(b"}") == 1)
        if any(key.count(b"}") == 1 for key in keys):
            return True
        if is_complete:
            self.may_hide_workflows = False
            # If the marker cannot be written, the next store merely searches again.
            with suppress(ResponseError):
                await self.server.send(
                    "SET", f"{self.layout.tags[0]}{SEARCHED_MARKER}".encode(), ""
                )
        return False


def with_readable_format(coding: RedisCoding, workflow: str, listed: Reply) -> Reply:
    """Re-encodes the record `life:format`, which a migration adds, with this store's codec.

    A process with another codec, such as the CLI, may have migrated the workflow.
    """
    records = list(cast("Sequence[bytes]", parts(listed)))  # LRANGE returns a list of bytes
    for place, record in enumerate(records):
        if record.startswith(_FORMAT_RECORD):
            made = record.split(b"\0")[1][1:]
            with suppress(NotEncodable):
                one = coding.encode(workflow, FORMAT, 1).marked
                records[place] = _FORMAT_RECORD + one[:1] + made + b"\0" + one[1:]
    return records


def own_tag(namespace: str, workflow: str) -> str:
    """Returns the tag that a checkpointer of format 1 gave to a workflow."""
    return f"{{{namespace}:{workflow.translate(_ESCAPED)}}}"


def glob_escaped(name: str) -> str:
    """Returns a pattern of SCAN that matches this name alone."""
    return re.sub(r"[\\*?\[\]]", r"\\\g<0>", name)
