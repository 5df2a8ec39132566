"""Compares what customers were told with the ledgers of the database and the payment gateway.

`losses` says how often a server that lost writes has set each workflow back. The gateway keeps
what the lost steps have done, so it may have more of such a workflow. The ledger may not.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from types import MappingProxyType
from typing import Final

from conformance.faults.exports import Export
from conformance.faults.payouts import Payout
from conformance.faults.sagas import Purchase
from conformance.faults.workload import Ended, Transfer
from conformance.faults.writers import Writer
from durable_core import Failed
from examples.payments.ledger import Charge

type Line = tuple[str, str, int]
"""A line of the ledger in the store's database: whose transfer, which account, how many cents came
or went.
"""

NO_LOSSES: Final[Mapping[str, int]] = MappingProxyType({})


@dataclass(slots=True)
class Seen:
    """What a customer knows of a transfer: the acknowledged answer, and how it ended.

    `ended` is the reason, as a text, where it was given up, and `None` where it has not ended or
    was deleted.
    """

    transfer: Transfer
    answer: str | None = None
    ended: Ended | str | None = None


@dataclass(slots=True)
class Verdict:
    """What is wrong, one line for each."""

    lost: list[str] = field(default_factory=list[str])
    doubled: list[str] = field(default_factory=list[str])
    stuck: list[str] = field(default_factory=list[str])
    failed: list[str] = field(default_factory=list[str])
    gaps: list[str] = field(default_factory=list[str])
    mismatches: list[str] = field(default_factory=list[str])

    def __str__(self) -> str:
        return (
            f"lost {len(self.lost)}, doubled {len(self.doubled)}, stuck {len(self.stuck)}, failed "
            f"{len(self.failed)}"
        )

    @property
    def faults(self) -> list[str]:
        """All of them."""
        return [*self.gaps, *self.mismatches, *self.lost, *self.doubled, *self.stuck, *self.failed]

    def compare(self, what: str, expected: Iterable[object], found: Iterable[object]) -> None:
        """Note what is missing as lost, and what is there too often as doubled."""
        wanted, had = Counter(expected), Counter(found)
        self.lost += [f"{what}: {thing} is missing" for thing in (wanted - had).elements()]
        self.doubled += [
            f"{what}: {thing} is there too often" for thing in (had - wanted).elements()
        ]


def judged(
    all_seen: Sequence[Seen],
    lines: Sequence[Line],
    charges: Sequence[Charge],
    losses: Mapping[str, int] = NO_LOSSES,
) -> Verdict:
    """Hold what was seen against both ledgers."""
    verdict = Verdict()
    moved = _by_name(lines)
    charged: dict[str, list[Charge]] = {}
    for charge in charges:
        charged.setdefault(charge.reference, []).append(charge)
    for seen in all_seen:
        name = seen.transfer.name
        mine = {kind: charged.get(f"{name} {kind}", []) for kind in ("fee", "charge", "wire")}
        if setbacks := losses.get(seen.transfer.workflow, 0):
            mine = _without_lost_steps(seen, mine, setbacks)
        match seen.ended:
            case Ended():
                _judge_ended(verdict, seen, seen.ended, moved.get(name, []), mine)
            case str(reason):
                verdict.failed.append(f"{name}: {reason}")
            case None if seen.transfer.last:
                verdict.stuck.append(f"{name}: has not ended")
            case None:
                _judge_deleted(verdict, name, moved.get(name, []), mine)
    verdict.doubled += _written_after_deletion(lines)
    return verdict


def judge_payouts(
    verdict: Verdict,
    payouts: Sequence[Payout],
    charges: Sequence[Charge],
    losses: Mapping[str, int] = NO_LOSSES,
) -> None:
    """Each payout has to finish, and may repeat its payment only once for each revival or loss."""
    payments = Counter(charge.reference for charge in charges)
    for payout in payouts:
        paid = payments[payout.child]
        after = f"after {payout.revivals} revivals"
        if paid > 1 + payout.revivals + losses.get(payout.child, 0):
            verdict.doubled.append(f"{payout.child}: paid {paid} times {after}")
        if not payout.has_finished:
            verdict.stuck.append(f"{payout.parent}: has not finished {after}")
        elif not paid:
            verdict.lost.append(f"{payout.child}: the payment is missing")


def judge_purchases(
    verdict: Verdict,
    purchases: Sequence[Purchase],
    lines: Sequence[Line],
    charges: Sequence[Charge],
    losses: Mapping[str, int] = NO_LOSSES,
) -> None:
    """Each purchase ships all its parcels, or is refunded and ships none afterwards.

    One that was set back may not know of its refund.
    """
    shipments = Counter(name for name, account, _ in lines if account == "shipped")
    booked = {charge.reference: charge.cents for charge in charges}
    for purchase in purchases:
        name = purchase.workflow
        shipped = sum(shipments[f"{member}#1"] for member in purchase.members)
        refund = booked.get(f"{name} refund")
        has_gone_on = refund is not None and (shipped > refund - 1 or purchase.end == "shipped")
        was_set_back = any(member in losses for member in purchase.members)
        if has_gone_on and not was_set_back:
            verdict.doubled.append(f"{name}: has gone on after its refund")
        if not purchase.end:
            verdict.stuck.append(f"{name}: has not ended")
        elif purchase.end == "shipped" and shipped < len(purchase.members):
            verdict.lost.append(f"{name}: a parcel is missing")
        elif purchase.end == "cancelled" and f"{name} charge" in booked and refund is None:
            verdict.lost.append(f"{name}: the refund is missing")


def judge_exports(verdict: Verdict, exports: Sequence[Export], charges: Sequence[Charge]) -> None:
    """Each export has to finish, and pays one fee, from its own queue."""
    fees: dict[str, list[str]] = {}
    for charge in charges:
        fees.setdefault(charge.reference.partition(" ")[0], []).append(charge.reference)
    for export in exports:
        name = export.workflow
        if export.ended is None:
            verdict.stuck.append(f"{name}: has not ended")
        elif isinstance(export.ended, Failed):
            verdict.failed.append(f"{name}: {export.ended.reason}")
        else:
            verdict.compare(f"{name}: fee", [export.reference], fees.get(name, []))


def judge_writers(verdict: Verdict, writers: Sequence[Writer], stored: Collection[str]) -> None:
    """Each start that has returned must be stored, and each writer must work until it is ended."""
    for writer in writers:
        missing = [workflow for workflow in writer.started if workflow not in stored]
        verdict.lost += [
            f"{workflow}: its start has returned, and is missing" for workflow in missing
        ]
        if writer.error:
            verdict.failed.append(f"{writer.name}: {writer.error}")
        elif writer.hangs:
            verdict.stuck.append(f"{writer.name}: hangs after {len(writer.started)} starts")
        elif not (writer.has_closed or writer.is_killed):
            verdict.failed.append(f"{writer.name}: has died after {len(writer.started)} starts")


def _by_name(lines: Sequence[Line]) -> dict[str, list[tuple[str, int]]]:
    moved: dict[str, list[tuple[str, int]]] = {}
    for name, account, cents in lines:
        moved.setdefault(name, []).append((account, cents))
    return moved


def _without_lost_steps(
    seen: Seen, charged: Mapping[str, list[Charge]], setbacks: int
) -> dict[str, list[Charge]]:
    """Leave out a repeated wire for each loss, and the refund after a lost timeout."""
    wires, charges = charged["wire"], charged["charge"]
    if isinstance(seen.ended, Ended) and seen.ended.end == "yes":
        charges = [replace(charge, refunds=max(charge.refunds - 1, 0)) for charge in charges]
    return {**charged, "wire": wires[:1] + wires[1 + setbacks :], "charge": charges}


def _judge_ended(
    verdict: Verdict,
    seen: Seen,
    ended: Ended,
    moved: list[tuple[str, int]],
    charged: Mapping[str, list[Charge]],
) -> None:
    transfer = seen.transfer
    name, cents = transfer.name, transfer.cents
    target = "shop" if ended.end == "yes" else "customer"
    paid = [("customer", -cents), ("held", cents), ("held", -cents), (target, cents)]
    verdict.compare(name, [*paid, ("prize", -cents), (ended.winner, cents)], moved)
    verdict.compare(f"{name}: letters", range(transfer.letters), ended.read)
    verdict.compare(f"{name}: fee", [0], [charge.refunds for charge in charged["fee"]])
    refunds = {"declined": [], "yes": [0]}.get(ended.end, [1])
    verdict.compare(
        f"{name}: refunds of the charge", refunds, [charge.refunds for charge in charged["charge"]]
    )
    if len(charged["wire"]) > 1:
        verdict.doubled.append(f"{name}: wired {len(charged['wire'])} times")
    if ended.wire == "done" and not charged["wire"]:
        verdict.lost.append(f"{name}: the wire is missing")
    if ended.end != "declined" and seen.answer not in (None, ended.end):
        verdict.lost.append(
            f"{name}: the store acknowledged the answer {seen.answer!r}, and it ended as "
            f"{ended.end!r}"
        )


def _judge_deleted(
    verdict: Verdict, name: str, moved: list[tuple[str, int]], charged: Mapping[str, list[Charge]]
) -> None:
    """A deleted life may stop anywhere, but nothing happened twice, and no move by half."""
    if sum(cents for _, cents in moved):
        verdict.lost.append(f"{name}: half of a move is missing: {moved}")
    verdict.doubled += [
        f"{name}: {line} is there twice" for line, count in Counter(moved).items() if count > 1
    ]
    verdict.doubled += [
        f"{name}: {kind} is there {len(found)} times"
        for kind, found in charged.items()
        if len(found) > 1
    ]


def _written_after_deletion(lines: Sequence[Line]) -> Iterator[str]:
    """Find lines of an earlier life behind one of a later life: a fenced pass wrote them."""
    lives: dict[str, int] = {}
    for name, account, cents in lines:
        workflow, _, life = name.rpartition("#")
        if int(life) < lives.setdefault(workflow, int(life)):
            yield f"{name}: {account} {cents} was written after the workflow was deleted"
        lives[workflow] = max(lives[workflow], int(life))
