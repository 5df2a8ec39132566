"""The exceptions that need only the contract.

`errors` exports them, and adds the two that take details. Details need the parsers, so the parsers
and the modules below them import from here. All others import from `errors`.
"""

from dataclasses import dataclass
from datetime import datetime
from typing import ClassVar, dataclass_transform

from durable_core.contract import HasDetails, Wait

# advice for a type that cannot be saved
INSTEAD = "use text, a list, a dict with str keys, a dataclass or a pydantic model"


def shortened(value: object, limit: int = 200) -> str:
    """Renders a value for a message in at most `limit` characters, whatever the `repr` does."""
    try:
        text = repr(value[:limit] if isinstance(value, str) else value)
    except Exception as broken:
        text = f"<{type(value).__name__} whose repr raises {type(broken).__name__}>"
    return text if len(text) <= limit else f"{text[: limit - 3]}..."


@dataclass_transform(eq_default=False)
class WithAttributes(BaseException):
    """An exception that is a dataclass, and whose message names the attributes."""

    _text: ClassVar[str]

    def __init_subclass__(cls) -> None:
        # Try `__annotate__` first: `__annotations__` evaluates the annotations, which may name a
        # class that is defined later.
        has_own_attributes = getattr(cls, "__annotate__", None) or cls.__annotations__
        if has_own_attributes:
            dataclass(eq=False, repr=False)(cls)

    def __post_init__(self) -> None:
        # pickle and copy rebuild an exception from `args`, which would lack keyword arguments.
        super().__init__(*vars(self).values())

    def __str__(self) -> str:
        return self._text.format_map(vars(self))


class _AtKey(WithAttributes):
    """An exception about one key of one workflow."""

    workflow: str
    key: str


class Interruption(BaseException):
    """The base class of exceptions that stop a workflow function for now. Let them propagate.

    An interruption is not a failure, and `except Exception` does not catch it.
    """

    # Clauses: [RUN-SUSPEND-BASE]


class Fenced(WithAttributes, Interruption):
    """This worker no longer owns the workflow, so the function has to stop. Let it propagate.

    Either the workflow has been taken over with a newer fencing token, or the worker's ownership
    has ended in another way.

    Attributes:
        workflow: The workflow's id.
        token: The fencing token that no longer holds.
        key: The name of the call, if any.
        reason: The store's last error, if the function stopped because the store was closed, or was
            unavailable for a whole lease duration.
    """

    # Clauses: [RUN-STORE]

    workflow: str
    token: int
    key: str | None = None
    reason: str | None = None

    def __str__(self) -> str:
        what = "" if self.key is None else f", writing {self.key!r}"
        if self.reason is not None:
            return (
                f"workflow {self.workflow!r} could not continue{what}: the store did not answer, "
                f"or refused: {self.reason}"
            )
        return f"the pass with token {self.token} no longer holds workflow {self.workflow!r}{what}"


class Contended(_AtKey, Interruption):
    """Another execution of the workflow recorded this node of a graph first, and carries on."""

    # Clauses: [RUN-GRAPH-CONTENDED]

    _text = "another pass of workflow {workflow!r} recorded {key!r} first"


class NeedsFlow(WithAttributes, Interruption):
    """Core's engine would get this workflow wrong, and has stopped before it did.

    Attributes:
        workflow: The workflow's id.
        what: What the workflow does, or has in its history.
    """

    workflow: str
    what: str

    _text = (
        "workflow {workflow!r} {what}, which needs the full engine: install durable-flow from the "
        "repository, import from `durable_flow.runtime` in place of `durable_core`, and call "
        "`revive` if it has failed"
    )


class Suspended(_AtKey, Interruption):
    """The workflow has to wait for a value, a message or a time. Let this exception propagate.

    A call such as `run.sleep` or `run.awaiting` raises it to stop your function, so that the
    workflow does not hold a worker while it waits. It is not a failure, and `except Exception` does
    not catch it.

    Attributes:
        workflow: The workflow's id.
        key: The name of the call.
    """

    _text = "workflow {workflow!r} waits for {key!r}"


class AwaitingValue(Suspended):
    """The workflow is suspended until a signal or an answer arrives."""


class AwaitingMessage(Suspended):
    """The workflow is suspended until a message arrives."""


class AwaitingTime(Suspended):
    """The workflow is suspended until a time.

    Attributes:
        due: That time.
    """

    due: datetime


def suspension(workflow: str, wait: Wait) -> Suspended:
    """Returns the exception that a wait raises to suspend the workflow."""
    if wait.kind == "time" and wait.due is not None:
        return AwaitingTime(workflow, wait.key, wait.due)
    if wait.kind == "value":
        return AwaitingValue(workflow, wait.key)
    if wait.kind == "message":
        return AwaitingMessage(workflow, wait.key)
    return Suspended(workflow, wait.key)


class Cancelled(_AtKey):
    """A call of `run` raises this in a workflow that was cancelled. Clean up, and re-raise it.

    `except Exception` does not catch `Cancelled`.

    Attributes:
        workflow: The workflow's id.
        key: The name of the call.
        reason: Why the workflow was cancelled, such as the reason that was given to `cancel`.

    Example:
        ```python
        try:
            await run.sleep("trial", timedelta(days=14))
        except Cancelled:
            await run.step("close", close_account, user_id, retry=Retry())
            raise
        ```
    """

    # Clauses: [RUN-CANCEL]

    reason: str

    def __str__(self) -> str:
        return (
            f"workflow {self.workflow!r} was cancelled at {self.key!r}: "
            f"{self.reason or 'no reason was given'}"
        )


class DurableError(Exception):
    """The base class of errors in the workflow's data, code or configuration.

    For example, `StepFailed`, `NotAsked` and `Misconfigured` derive from it. `Cancelled` and
    `Suspended` do not, because they are `BaseException`s.
    """


class Unread(WithAttributes, DurableError):
    """The workflow cannot finish yet, because its inbox has messages that it has not seen.

    Attributes:
        workflow: The workflow's id.
    """

    # Clauses: [DUR-FINISH-UNREAD]

    workflow: str

    _text = "workflow {workflow!r} cannot finish yet: a message arrived that this pass has not seen"


class NotAsked(WithAttributes, DurableError):
    """The workflow cannot take what you sent, and nothing was changed.

    `signal`, `send`, `ask` and `cancel` raise it if the workflow is unknown or has finished. A
    message is also refused if the workflow has failed, and a value if it has the wrong type. Only
    `answer` also raises it if the workflow is not waiting yet: an early signal is kept. A `signal`
    without `once` for a wait that has an answer returns that answer, even from a finished workflow.

    Attributes:
        workflow: The id of the workflow.
        key: The name of the wait that you answered, `None` for a message, and "cancel:" for a
            cancellation.
        state: The state of the workflow, or `None` if the workflow is unknown.
        waiting: The names under which the workflow does wait for values.
        wanted: If your value had another type, the required type as text.
        given: In that case, your value as text.
        problem: Which fields or formats are wrong, or why the workflow has refused an `ask`.
    """

    # Clauses: [DUR-ARRIVE-ASKED]

    workflow: str
    key: str | None = None
    state: str | None = None
    waiting: tuple[str, ...] = ()
    wanted: str = ""
    given: str = ""
    problem: str = ""

    def __str__(self) -> str:
        if self.problem and self.key is None:
            return f"the request to workflow {self.workflow!r} is refused: {self.problem}"
        if self.problem:
            return (
                f"the answer to {self.key!r} of workflow {self.workflow!r} is refused: "
                f"{self.problem}"
            )
        if self.wanted:
            kind = "of type " if self.wanted.replace("|", "").isalpha() else ""
            wanted = kind + self.wanted.replace("|", " or ").replace(r"\u0020", " ")
            # The type's text can be very long, as for an enum of all time zones.
            wanted = wanted if len(wanted) <= 500 else f"{wanted[:500]}..."
            return (
                f"{self.key!r} of workflow {self.workflow!r} has to be {wanted}, and was answered "
                f"with {self.given}"
            )
        what = "a message" if self.key is None else repr(self.key)
        if self.key == "cancel:":
            why = "there is none" if self.state is None else f"its state is {self.state}"
            return f"workflow {self.workflow!r} cannot be cancelled: {why}"
        if self.state is None:
            return f"nobody waits for {what}: there is no workflow {self.workflow!r}"
        names = "" if self.state == "failed" else ", ".join(repr(key) for key in self.waiting)
        waits = f", and it waits for {names}" if names else ""
        return (
            f"workflow {self.workflow!r} does not wait for {what}: its state is {self.state}{waits}"
        )


class NoReply(WithAttributes, DurableError):
    """`ask` raises this if the workflow ended, returned `Again` or was deleted without replying.

    Attributes:
        workflow: The id of the workflow.
        end: How the workflow ended, as text.
    """

    # Clauses: [RUN-ASK] [RUN-ASK-DROPPED]

    workflow: str
    end: str

    _text = "workflow {workflow!r} {end} without replying"


class Swallowed(WithAttributes, DurableError):
    """The workflow function caught `Suspended` and returned, instead of letting it propagate.

    Attributes:
        workflow: The workflow's id.
        keys: The names of all calls that the workflow waits for.
        hidden: What was swallowed, in the words of the message.
    """

    # Clauses: [RUN-RESUME-SWALLOWED]

    workflow: str
    keys: tuple[str, ...]
    hidden: str = "the wait for"

    def __str__(self) -> str:
        names = ", ".join(map(repr, self.keys))
        advice = (
            "let `Suspended` propagate, also out of `asyncio.wait` and "
            "`gather(return_exceptions=True)`"
        )
        return f"workflow {self.workflow!r} ended and swallowed {self.hidden} {names}: {advice}"


class DuplicateStep(_AtKey, DurableError):
    """The workflow function used one name for two calls. Give each call its own name.

    Attributes:
        advice: What to write instead.
    """

    # Clauses: [RUN-STEP-NAME] [RUN-STEP-REUSED]

    advice: str = (
        "give each a unique name, for example with the index in a loop. To repeat a call after a "
        "failure, pass the same function and equal arguments, and no lambda. A wait can be made "
        "again only after it has returned its default: for many values, use run.receive"
    )

    _text = "workflow {workflow!r} uses the name {key!r} for two calls: {advice}"


class ReservedKey(_AtKey, DurableError, ValueError):
    """The library reserves this key for its own records. Give the call another name."""

    # Clauses: [CKP-KEY-RESERVED]

    def __str__(self) -> str:
        why = (
            "the library uses names that begin with 'start:', 'sleep:' and some other words with "
            "a colon"
        )
        if self.key == "input":
            why = "it is what the workflow was started with, and `await run.input(...)` gives it"
        return f"{self.key!r} of workflow {self.workflow!r} is reserved: {why}. Use another name"


def describe_key(key: str | None) -> str:
    """Returns the words that a message uses for the value under a key."""
    # The literals are `keys.OUTCOME` and `keys.INBOX`. Importing `keys` would be a cycle.
    if key == "outcome:":
        return "the result"
    if key is not None and key.startswith("inbox:"):
        return "a message"
    return repr(key)


class NotEncodable(WithAttributes, DurableError):
    """A value cannot be stored, because the store's codec cannot encode it. Nothing was written.

    `JsonCodec` lists the types that the default codec supports.

    Attributes:
        reason: What is wrong with the value.
        workflow: The workflow's id, if known.
        key: The key of the value, if known.
    """

    # Clauses: [CDC-REFUSE] [CKP-RECORD-REFUSED]

    reason: str
    workflow: str | None = None
    key: str | None = None

    def __str__(self) -> str:
        if self.key is None:
            return self.reason
        what = describe_key(self.key)
        return f"{what} of workflow {self.workflow!r} cannot be stored: {self.reason}"


class TooLarge(NotEncodable):
    """A value or a collection exceeds a size limit. Nothing was written.

    You can set some limits with `durable_core.SizeLimits`: the size of a value, the items of a
    `run.each` or `run.children`, the records of a history, and the unread messages of an inbox.
    Others do not come from there: what the store's server can hold, 256,000 bytes for the details
    of a failure, and 4,096 bytes for the context of `carrying` or `carry=`. A failure with larger
    details is recorded without them, and its `details_as` raises this error.

    This is a kind of `NotEncodable`. Keep large data elsewhere, and store a reference to it.
    """

    # Clauses: [RUN-SIZE]


class NotParsed(_AtKey, DurableError):
    """A stored value does not have the type that your code asks for, or cannot be decoded.

    For example, you have changed the return type of a step that a workflow has already recorded.

    Attributes:
        stored: A short rendering of the value. The message leaves it out, because the message goes
            to the log and the store.
        reason: Why the value was refused.
        fresh: Whether the workflow has only just written the value, and is not replaying it.
        advice: The remedy, if one is known.
    """

    # Clauses: [RUN-PARSE] [RUN-PARSE-QUIET]

    stored: str
    reason: str
    fresh: bool = False
    advice: str = ""

    def __str__(self) -> str:
        what = "the result" if self.key == "outcome:" else repr(self.key)
        held = "None, which" if self.stored == "None" else "a value that"
        said = (
            f"{what} of workflow {self.workflow!r} holds {held} is not what the workflow expects: "
            f"{self.reason}"
        )
        advice = self.advice
        if self.stored == "None" and self.key != "input":
            advice = f"Has the function no `return`? {advice}"
        return f"{said}. {advice}".rstrip() if advice else said

    def __repr__(self) -> str:
        return f"{type(self).__name__}({str(self)!r})"


class StepFailed(_AtKey, DurableError, HasDetails):
    """A step or a child workflow has failed permanently. Catch this to handle the failure.

    The failure may have happened just now or, if the call is being replayed, earlier.

    Attributes:
        workflow: The workflow's id.
        key: The name of the call.
        kind: The name of the class of the step's exception, such as "Declined". For a child it is
            "Failed", "Cancelled" or "Deleted".
        message: The text of the failure, such as the message of that exception.

    Example:
        ```python
        try:
            await run.step("charge", charge, order, failures=(Declined,), retry=Retry())
        except StepFailed as failed:
            return f"not paid: {failed.message}"
        ```
    """

    # Clauses: [RUN-STEP-FAILURES] [RUN-STEP-RETRY] [RUN-CHILD]

    kind: str
    message: str

    _text = "step {key!r} of workflow {workflow!r} failed: {kind}: {message}"


class OutcomeUnknown(_AtKey, DurableError):
    """An `at_most_once` step started, but neither its result nor its failure was recorded.

    For example, the worker crashed during the step. The step does not run again, so check whether
    it took effect, and if it did not, do its work by hand. Then record its result with
    `durable supply --safe`.
    """

    # Clauses: [RUN-STEP-MAYBE]

    _text = (
        "step {key!r} of workflow {workflow!r} started, and its outcome is unknown. Check "
        "whether it took effect, and if it did not, do its work by hand. Then record its result "
        "with `durable supply --safe`: `durable show` has the whole command"
    )


class AttemptLost(Exception):
    """An attempt with `Retry(count_lost=True)` began, and its end was not recorded.

    The workflow sees the name as the `kind` of `StepFailed`. If you pass `Retry(on=...)`, include
    this class, or a lost attempt is not retried. Listing it in `failures=` has no effect.

    The attempt counts even if the function had not begun, or its transaction was rolled back.
    `crash_everywhere` does not lose attempts, so to test your handler, raise this in the step.
    """

    # Clauses: [RUN-STEP-LOST]


class EffectTorn(_AtKey, DurableError):
    """A transactional step failed after a write that cannot be rolled back.

    Attributes:
        reason: Why the step failed.
    """

    # Clauses: [CKP-TRANSACT-TORN]

    reason: str

    _text = (
        "transactional step {key!r} of workflow {workflow!r} is torn: {reason}: check which "
        "writes were applied, then repair them and record its result with `durable supply --safe`, "
        "or discard the workflow"
    )


class Nondeterministic(_AtKey, DurableError):
    """A replay cannot repeat a decision made outside the run, as by a thread or a removed timer.

    The workflow stops before it begins anything on the other path.

    Attributes:
        reason: What the replay cannot repeat.
    """

    # Clauses: [RUN-ORDER-TIMER]

    reason: str

    _text = (
        "workflow {workflow!r} cannot take the same path as before at {key!r}: {reason}. "
        "Workflow code must be deterministic, so branch only on calls of the run: write "
        "`timeout=` at the call, or race it against `run.sleep`. For this workflow, restore the "
        "code that it ran with, fork it before that call and delete the original, or cancel it. "
        "Do not fork inside a saga"
    )


class Held(_AtKey, DurableError):
    """The workflow has stopped before it acts, and waits for you to change its code.

    The workflow function cannot catch this error. A worker retries the workflow without limit,
    whatever its `retry=`, so no parent and no `on_failure` compensates for it.
    """


class HistoryLeft(Held):
    """A replay would go on, although it has not reached a call that is recorded.

    Roll back the deploy, put the change behind `run.patched`, or force a retry with the console.
    Under flow's `resume`, pass `force=True` once.

    Attributes:
        key: The recorded call that lies ahead.
        action: What the workflow was about to do.
        is_after_rollback: Whether a patch leads to a step that was tried before `key` ran.
    """

    # Clauses: [RUN-HISTORY] [RUN-HISTORY-OVERTAKEN]

    action: str
    is_after_rollback: bool = False

    def __str__(self) -> str:
        held = f"workflow {self.workflow!r} is held at {self.key!r}"
        if self.is_after_rollback:
            return (
                f"{held}: that call has run after a rollback, but a patch still leads the replay "
                f"to {self.action} without it. Give that patch a new name, and check the "
                "other workflows with `durable replay`"
            )
        return (
            f"{held}: that call is recorded, but the replay was about to {self.action} without "
            "it. Roll back, put the change behind `run.patched`, or go on without that call with "
            "`durable retry --force`"
        )


class ChildAbandoned(Held):
    """A step would begin beside a child that goes on although its task was cancelled.

    Attributes:
        key: The call of the child.
        step: The step or child that would begin.
    """

    # Clauses: [RUN-CHILD-ABANDONED]

    step: str

    _text = (
        "workflow {workflow!r} is held at {key!r}: that child goes on although its task was "
        "cancelled, and {step!r} would begin beside it. Check whether the child has done its work. "
        "Then give it `cancellable=True` to stop it, or `cancellable=False` to let it go on"
    )


class LateStep(Held):
    """A task would begin a step or a child after the workflow function has returned.

    Attributes:
        key: The name of the call.
        line: Where the call is made.
    """

    # Clauses: [RUN-STEP-LATE]

    line: str

    _text = (
        "workflow {workflow!r} is held at {key!r}: that call in {line} would begin after the "
        "return. Before the return, await its task if it has to finish, or cancel the task. "
        "A `gather` that has raised leaves its other branches running: use a `TaskGroup`"
    )


class RetryRefused(WithAttributes, DurableError):
    """A failed workflow is not retried, because that could contradict what followed its failure.

    Attributes:
        workflow: The id of the workflow.
        reason: Why it is refused.
        remedy: What you can do, as a sentence.
        parent: For a child, the failed ancestor to retry in its place, if there is one.
    """

    workflow: str
    reason: str
    remedy: str
    parent: str | None = None

    _text = "workflow {workflow!r} is not retried: {reason}. {remedy}"


class Misconfigured(DurableError):
    """The library is used or configured in a way that cannot work. The message has the remedy."""


class SchemaMismatch(DurableError):
    """The store's schema is missing, older or newer than this code."""


# Tracebacks, pickles and recorded failures name the public module.
_ROOTS = Interruption, Cancelled, DurableError, AttemptLost
for _defined in list(globals().values()):
    if isinstance(_defined, type) and issubclass(_defined, _ROOTS):
        _defined.__module__ = "durable_core.errors"
