"""Lets the server check that it still has the records that a pass has seen.

A failover can lose the latest commits. So each write of a pass names the pass's latest records, its
*marks*: each is a key and a *stamp*, which tells the record from a later one under that key.
`Footing` tracks them. See `migrations/0015_lost_writes.sql`.
"""

import hashlib
from collections.abc import Iterable
from itertools import starmap
from json.encoder import encode_basestring_ascii as as_json_string

from durable_core.backend.footing import Footing
from durable_core.errors import Fenced

ADDED_IN = 15  # the migration that adds the check
NO_MARKS = "[]"

# the SQLSTATEs of `workflow_require_v1`
FENCED = "DU002"
LOST = "DU012"


def marks_as_json(marks: Iterable[tuple[str, str]]) -> str:
    """Encodes a pass's latest records as the argument `marks` of the SQL functions."""
    texts = starmap("{1} {0}".format, marks)  # the stamp, and then the key
    return "[" + ",".join(map(as_json_string, texts)) + "]"


def note_found(footing: Footing, key: str, stored: str) -> None:
    """Notes that a write found an existing record, which is identified by the hash of its value."""
    footing.found(key, hashlib.sha256(stored.encode()).hexdigest())


def raise_if_fenced(sqlstate: str | None, footing: Footing, key: str | None) -> None:
    """Raises `Fenced` if that is why the server has refused a call of a pass. [CKP-FOOTING]"""
    if sqlstate == LOST:
        raise footing.lost(key) from None
    if sqlstate == FENCED:
        raise Fenced(footing.holder.workflow, footing.holder.token, key) from None
