"""The entries that a running workflow publishes."""

from collections.abc import Sequence
from datetime import timedelta
from typing import (
    Protocol,
    runtime_checkable,
)

from durable_core.contract._values import Pass, Published


@runtime_checkable
class Streams(Protocol):
    """The entries that a running workflow publishes: progress, tokens, log lines.

    Optional; a checkpointer may have these methods too.
    """

    async def publish(
        self, holder: Pass, step: str, values: Sequence[object], /, *, keep: int = 10_000
    ) -> int:
        """Adds entries to the workflow's stream, and returns the number of the last entry.

        `step` names the step that publishes the entries. A retried step publishes again: the new
        entries have another token.

        [STR-PUBLISH-FENCED] As CKP-RECORD-FENCED and CKP-RECORD-LAPSED.
        [STR-PUBLISH-RISING] The numbers of one id MUST always increase, also across restart and
            delete. A reader that asks for the entries after the last number seen MUST NOT miss an
            entry, except removed entries.

        Reason for STR-PUBLISH-RISING: Stream numbers never restart, or a reconnecting subscriber
        would silently skip entries.

        [STR-PUBLISH-KEEP] The last `keep` entries MUST stay. Older entries MUST be removed soon:
            never more than a thousand older entries are left.
        [STR-PUBLISH-APART] Entries MUST NOT be records: `load`, `history` and the catalog do not
            show entries and are not slowed down by entries. `discard`, `delete` and `sweep` MUST
            remove the entries.

        Raises: `Fenced`, `NotEncodable`.
        """
        ...

    async def published(
        self,
        workflow: str,
        /,
        *,
        after: int = 0,
        wait: timedelta = timedelta(0),
        limit: int = 1_000,
    ) -> Sequence[Published[object]]:
        """Returns the entries after a number, oldest first, waiting at most `wait` for the first.

        [STR-READ] `published` MUST return immediately when there is an entry, and within
            `Description.poll` when an entry is published meanwhile; and an empty sequence when the
            wait is over. The cost depends only on the returned entries, however long the stream is.

        Raises: `NotParsed` when an entry cannot be decoded.
        """
        ...
