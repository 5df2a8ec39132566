"""Writes a random program for a seed. Those of odd seeds are racy."""

from dataclasses import dataclass, replace
from itertools import count
from random import Random

from conformance.scenarios.programs import asks
from conformance.scenarios.programs.program import Event, Node, Program

# A kind that is listed twice is chosen twice as often.
STEPS = [
    *["step", "step", "step", "job_as_step"],
    *["in_thread", "retried", "exhausted", "declined", "limited", "cancellable", "each"],
    *["at_most_once", "checkpoint", "transact", "caught", "repeated"],
    *["tell", "tag", "now", "patched", "keys"],
]
WAITS = ["sleep", "sleep", "answer", "answer", "child", "children"]
FROM_CLIENTS = ["signal", "signal"]
READS = ["receive", "receive", "pending"]
RACY_CALLS = [
    *["caught_once", "caught_once"],
    *["timeout", "wait_for", "wait", "nap", "nap_race", "flag", "poll", "anyio_scope"],
]
BLOCKS = ["sequence", "sequence", "sequence", "try_finally", "async_with"]
PARALLEL = ["gather", "task_group", "background", "semaphore", "lock"]
RACES = ["race_and_wait", "race_and_wait", "as_completed", "queue"]
RACY_GROUPS = ["race", "race", "race_and_leave"]
# what a node of a larger size is instead
WITH_HOLD = {"limited": "held", "in_thread": "held", "async_with": "holding"}


def generate(
    seed: int, *, is_brief: bool = False, has_asks: bool = False, has_sends: bool = False
) -> Program:
    program = _Writer(seed, is_brief).program()
    kinds = (asks.KINDS if has_asks else ()) + (asks.SENDING_KINDS if has_sends else ())
    return _with_messages(program, kinds) if kinds else program


def _with_messages(program: Program, kinds: tuple[str, ...]) -> Program:
    """Turns half of the steps into these kinds, or adds one. The rest of the program stays."""
    chance = Random(f"{program.seed} asks")

    def rewritten(node: Node) -> Node:
        if node.kind in STEPS and chance.random() < 0.5:
            return replace(node, kind=chance.choice(kinds))
        return replace(node, parts=tuple(map(rewritten, node.parts)))

    root = rewritten(program.root)
    if root == program.root:
        root = replace(root, parts=(Node(chance.choice(kinds), "the ask"), *root.parts))
    return replace(program, root=root)


@dataclass(frozen=True)
class _Position:
    """Where a node is.

    Attributes:
        groups: The kinds of the parallel groups around it.
        may_read: Of parallel branches only one reads the inbox, since they share a cursor.
    """

    groups: tuple[str, ...] = ()
    may_read: bool = True
    is_child: bool = False

    @property
    def passes_exceptions_on(self) -> bool:
        """Whether an exception ends the function before any other branch can begin a call."""
        return self.groups in [(), ("gather",), ("task_group",), ("semaphore",), ("lock",)]


class _Writer:
    def __init__(self, seed: int, is_brief: bool) -> None:
        self._seed = seed
        self._chance = Random(seed)
        self._numbers = count()
        self._is_racy = seed % 2 == 1
        self._is_brief = is_brief
        self._change = self._chance.choice(["", "", "added", "added", "removed"])
        if is_brief and self._is_racy:  # real time would decide what its deploy meets
            self._change = ""

    def program(self) -> Program:
        chance = self._chance
        parts = [self._node(chance.randint(1, 3), _Position()) for _ in range(chance.randint(2, 3))]
        root = self._new("sequence", *parts)
        has_deadline = not self._is_brief and chance.random() < 0.1
        return Program(
            root,
            self._events(root),
            is_racy=self._is_racy,
            is_brief=self._is_brief,
            runs=chance.choice([1, 1, 1, 1, 2]),
            deadline=round(chance.uniform(1, 12), 4) if has_deadline else None,
            seed=self._seed,
        )

    def _new(self, kind: str, *parts: Node) -> Node:
        size = round(self._chance.uniform(1, 6), 4)
        change = self._change if self._chance.random() < 0.2 else ""
        # A hold shifts the timing, and a race that a deploy has changed may then never end.
        if size > 3.5 and not (self._is_racy and self._change):
            kind = WITH_HOLD.get(kind, kind)
        return Node(kind, f"n{next(self._numbers)}", size, parts, change)

    def _node(self, depth: int, where: _Position) -> Node:
        chance = self._chance
        if depth == 0 or chance.random() < 0.25:
            return self._leaf(where)
        kinds = BLOCKS + PARALLEL + RACES + RACY_GROUPS * self._is_racy
        if self._is_racy or not where.groups:  # speed decides which branch gets `Cancelled`
            kinds.append("saga")
        kind = chance.choice(kinds)
        positions = [where] * chance.randint(2, 3)
        if kind not in (*BLOCKS, "saga"):
            branch = replace(where, groups=(*where.groups, kind))
            if kind == "race_and_leave":  # its branches go on beside all that follows
                branch = replace(branch, may_read=False)
            positions = [branch, *[replace(branch, may_read=False)] * (len(positions) - 1)]
            chance.shuffle(positions)
        parts = [self._node(depth - 1, position) for position in positions]
        if kind in RACES and not self._is_racy:
            parts = [self._with_own_end(part) for part in parts]
        return self._new(kind, *parts)

    def _with_own_end(self, branch: Node) -> Node:
        """Makes a branch end at a moment when all others are at rest."""
        kind = "answer" if self._is_brief else self._chance.choice(["answer", "sleep"])
        return self._new("sequence", branch, self._new(kind))

    def _leaf(self, where: _Position) -> Node:
        waits = WAITS + FROM_CLIENTS * (not where.is_child) + READS * where.may_read
        if self._is_racy or not self._is_brief:
            waits += ["answer_or_default", *["receive_or_nothing"] * where.may_read]
        kinds = STEPS + waits * 2 + RACY_CALLS * 2 * self._is_racy
        if self._is_racy or where.passes_exceptions_on:
            kinds += ["raises"] * 3
        kind = self._chance.choice(kinds)
        if kind in ("child", "children"):
            depth = int(kind == "child" and not where.is_child)
            node = self._new(kind, self._node(depth, _Position(may_read=False, is_child=True)))
            is_job = kind == "children" and node.size < 2.5
            job = "awaited_job" if node.size < 1.9 else "job"
            return replace(node, kind=job, parts=()) if is_job else node
        return self._new(kind)

    def _events(self, root: Node) -> tuple[Event, ...]:
        chance = self._chance
        events = [Event("proceed") for _ in range(chance.randint(1, 6))]
        for node in root.walk():
            if node.kind in ("signal", "answer_or_default") and chance.random() < 0.7:
                events.append(Event("signal", node.name))
            if node.kind in (*READS, "receive_or_nothing"):
                events.append(Event(chance.choice(["send", "ask"]), f"for {node.name}"))
        likelihoods = {"wake": 0.5, "cancel": 0.25, "deploy": 1 if self._change else 0.2}
        if self._is_racy:
            likelihoods |= {"outage": 0.4, "restart": 0.5}
        events += [Event(kind) for kind, share in likelihoods.items() if chance.random() < share]
        chance.shuffle(events)
        return tuple(map(self._perhaps_during_a_pass, events))

    def _perhaps_during_a_pass(self, event: Event) -> Event:
        if self._is_racy and event.kind not in ("proceed", "outage"):
            return replace(event, after=self._chance.choice([None, 0, 0.001, 0.003, 0.008]))
        return event
