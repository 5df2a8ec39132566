"""Names the records that a pass builds on: see `migrations/0015_lost_writes.sql`."""

import hashlib
from collections.abc import Iterable
from itertools import starmap
from json.encoder import encode_basestring_ascii as as_json_string

from durable_core.backend.footing import Footing
from durable_core.errors import Fenced

ADDED_IN = 15  # the migration
NO_MARKS = "[]"

# the SQLSTATEs of `workflow_require_v1`
FENCED = "DU002"
LOST = "DU012"


def marks_as_json(marks: Iterable[tuple[str, str]]) -> str:
    """Returns the argument `marks` of the functions."""
    texts = starmap("{1} {0}".format, marks)  # the stamp, and then the key
    return "[" + ",".join(map(as_json_string, texts)) + "]"


def note_found(footing: Footing, key: str, stored: str) -> None:
    """Notes a record that a write has found under its key. Only its value is known."""
    footing.found(key, hashlib.sha256(stored.encode()).hexdigest())


def raise_if_fenced(sqlstate: str | None, footing: Footing, key: str | None) -> None:
    """Raises `Fenced` if that is why the server has refused a call of a pass. [CKP-FOOTING]"""
    if sqlstate == LOST:
        raise footing.lost(key) from None
    if sqlstate == FENCED:
        raise Fenced(footing.holder.workflow, footing.holder.token, key) from None
