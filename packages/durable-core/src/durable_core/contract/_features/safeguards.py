"""Protection from lost writes, stalled workers, large values and secrets in the clear."""

from typing import (
    Protocol,
    runtime_checkable,
)


class Footed(Protocol):
    """A checkpointer that fences a pass whose records the server has lost. Optional.

    Without this protocol, a pass whose claim survives a failover writes on over a gap.

    [CKP-FOOTING] A pass has seen a record once `record`, `transact` or `load` of this object has
        returned it during the pass's claim. If the store no longer has that record, or has another
        under its key, the pass's `record`, `transact`, `restart`, `finish`, `pause` and `fail` MUST
        raise `Fenced` and change nothing, and its `renew` and `extend` MUST report a lost claim.
        `transact` MUST NOT run its effect. `release` and `hand_back` MUST work. This holds for each
        turn of a batch, for a loss during the call, and after a call of the pass has raised.
    [CKP-FOOTING-KEPT] A pass MUST NOT be fenced for this reason while the store has all that it has
        seen, whichever server answers. After its release, CKP-RELEASE-FINAL applies instead.

    Reason for CKP-FOOTING: Every history stays one that an uninterrupted run could have written.
    """

    @property
    def footings(self) -> object:
        """The store's `durable_core.backend.footing.Footings`."""
        ...


@runtime_checkable
class Guarded(Protocol):
    """A checkpointer whose store fences what a pass writes to other workflows. Optional.

    Without this protocol, a pass that has stalled can make one such write late. A `Footed`
    checkpointer does not need it, because its `footings` have this member. Its store may ignore
    that, but if it guards one call, these clauses hold for all.

    A call has a sender if `senders.current()` returns one when the call begins. The clauses cover
    `arrive`, `deliver`, `delete`, `revive`, `start_many`, `start_if_new` and `deliver_or_start`,
    also of a view, wherever one commit can reach both workflows.

    [DUR-GUARD] If `record` would refuse a sender that has not ended, the call MUST raise `Fenced`
        and change nothing. Each commit of the call MUST check that, so that nothing is written
        once a successor has the claim.
    [DUR-GUARD-KEPT] The call MUST work as a client's does without a sender, for one that has the
        claim or falls under CKP-RECORD-LAPSED, and for one that has ended and has no successor.
    [DUR-GUARD-LOSS] A `Footed` store MUST also refuse a sender that CKP-FOOTING fences, and one
        that has ended if the server lacks that end. An accepted call of a running sender MUST be
        noted with `Footing.crossed`, and CKP-FOOTING then holds for it as for a record.

    Reason for DUR-GUARD: A repeated start is dropped only while the workflow exists. After a sweep,
    a stalled worker would run a job a second time.
    """

    @property
    def senders(self) -> object:
        """The store's `durable_core.backend.crossings.Senders`."""
        ...


class Coded(Protocol):
    """A checkpointer or a joined client that encodes with `durable_core.codec.Coding`. Optional.

    Through this protocol the engine sets size limits, and encodes reasons and tracebacks with an
    encrypting codec. Without the protocol the engine still finds a `Coding` to which `roundtrip`
    passes the argument unchanged. If there is no such `Coding`, `set_limits` refuses the store, and
    those texts are stored in the clear.
    """

    @property
    def coding(self) -> object:
        """The `Coding` that encodes every value. This module cannot import the class.

        `coding` counts only on the object whose method `roundtrip` is: a wrapper with another
        `roundtrip` may encode differently. So may a subclass that overrides `roundtrip`, and there
        `coding` counts only if that subclass defines `coding` again.

        [CKP-CODING] `coding` MUST have the codec that the store was opened with.
        """
        ...


class HidingCodec(Protocol):
    """A codec that says whether it hides values, as by encryption. Optional.

    Without this protocol, the engine encodes a sample text and searches for the text in the output.
    """

    @property
    def hides_values(self) -> bool:
        """Whether reasons and tracebacks go through the codec too, and stay out of the log."""
        ...
