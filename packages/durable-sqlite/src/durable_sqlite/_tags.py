"""The tags of a workflow, inside an open transaction."""

from collections.abc import Mapping

from durable_core.contract import Pass
from durable_core.errors import Fenced
from durable_sqlite import _claims, _sql
from durable_sqlite._transaction import Tx


def tag(tx: Tx, holder: Pass, tags: Mapping[str, str | None]) -> None:
    """Changes tags as the holder of the claim. [TAG-SET]"""
    claim = _claims.unless_fenced(tx, holder.workflow, holder.token)
    if claim is None:
        raise Fenced(holder.workflow, holder.token, next(iter(tags), ""))
    _claims.count_as_heartbeat(tx, holder.workflow, claim)
    write(tx, holder.workflow, tags)


def write(tx: Tx, workflow: str, tags: Mapping[str, str | None]) -> None:
    """Sets tags, and removes those whose value is `None`."""
    for name, value in tags.items():
        if value is None:
            tx.execute(_sql.UNTAG, (workflow, name))
        else:
            tx.execute(_sql.TAG, (workflow, name, value))


def tags_of(tx: Tx, workflow: str) -> dict[str, str]:
    """Returns the tags of a workflow."""
    return dict(tx.execute(_sql.TAGS_OF, (workflow,)).fetchall())
