"""The stops from which the kernel ends differently on purpose, by layer and script.

Most are the stops before a failure. From those the kernel itself fails, and its rules decide what a
retry or a cancellation does. A stop after the failure goes on as it did under the release.
"""

from collections.abc import Container

ON_KERNEL: dict[tuple[str, str], Container[int]] = {
    # Better: a retry runs the last failed step again, also if the workflow has raised `GiveUp`.
    ("basics", "own_retries, card is down, retried"): range(19),
    # Better: a crash at the failure of a parent does not retry its child.
    ("children", "sale, pack is down, retried"): {18},
    ("children", "sale, pack is down, cancelled at 40"): {18},
    ("children", "grandparent, pack is down, retried"): {24, 29},
    ("groups", "family, jam is down, retried"): {41},
    ("jobs", "onboarding, verify ada is down, retried"): {25},
    # Better: a crash after `revive` does not lose that retry.
    ("lost_attempts", "counted, killed in render, render is down, retried"): {18},
    # The same results. The failure lets a running step finish, so that the retry does not repeat
    # it. After the retry, a sleep that is over ends before the failed step has run again.
    ("groups", "gathered, reserve jam is down, retried"): range(12),
    ("groups", "task_group, confirm jam is down, retried"): range(22),
    # The same result. A timeout around a wait keeps its deadline through a failure and its retry.
    ("timers", "contract, buyer at 10, notify is down, retried"): range(15),
    # The same end. A retry that would only fail again is refused at once, with the reason.
    ("cleanups", "rental, done at 20, bill is down, retried"): range(15),
    ("cleanups", "by_hand, ship is down, retried"): range(12),
    ("sagas", "postage, retried"): range(14),
    # The same failure, whose reason now says that the cancellation has found no call to stop.
    ("cleanups", "by_hand, ship is down, cancelled during refund"): range(17),
    # The same end. A child is not retried alone, but with its parent.
    ("children", "sale, pack is down, retried, then its parent"): range(21),
    # A break: "ship" has followed the failure of "mail", so only `force=True` retries that. In the
    # later stops "mail" has only the attempts that are left, and none for each wakeup.
    ("groups", "background, mail is down, retried"): range(16),
    # A break: an added step must neither fail nor be cancelled. Put it behind `run.patched`.
    ("deploys", "unpatched, deployed at 10, cancelled at 20"): range(12),
    ("deploys", "unpatched, deployed at 10, notify is down, retried"): range(15),
    # A break: a cancellation does not end a run whose `at_most_once` step has an unknown outcome.
    # Supply the result, or use `dismiss=True`.
    ("lost_attempts", "wire, cancelled during send"): {3, 4},
    ("lost_attempts", "wire, killed in send, cancelled at 40"): range(10),
    # The same end, but after the script's: the release has not noted that it spares the child,
    # which therefore waits ten minutes for its parent to pass the cancellation on.
    ("children", "shielded, cancelled at 12"): {13, 14},
}
