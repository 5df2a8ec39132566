"""Encodes the records of a call of `Filer`, as `lua/include/filing.lua` takes them."""

from collections.abc import Mapping

from durable_core.backend.filing import encode_finished, encode_records
from durable_core.contract import Pass
from durable_core.keys import INPUT, LIFE
from durable_redis._coding import Encoded, RedisCoding
from durable_redis._connection import Argument


def of_file(
    coding: RedisCoding,
    holder: Pass,
    records: Mapping[str, object],
    finished: Mapping[str, Mapping[str, object]],
) -> list[Argument]:
    """Returns the arguments for `file`. [FIL-VALID]"""
    workflow = holder.workflow
    own = encode_records(workflow, records, coding.encode)
    return _flat({workflow: own, **encode_finished(workflow, finished, coding.encode)})


def of_restart(
    coding: RedisCoding,
    holder: Pass,
    value: object,
    records: Mapping[str, object],
    finished: Mapping[str, Mapping[str, object]],
) -> list[Argument]:
    """Returns the arguments for `file_and_restart`. [FIL-VALID]"""
    workflow = holder.workflow
    own = {
        INPUT: coding.encode(workflow, INPUT, value),
        LIFE: coding.encode(workflow, LIFE, holder.token),
        **encode_records(workflow, records, coding.encode, allow_empty=True),
    }
    return _flat({workflow: own, **encode_finished(workflow, finished, coding.encode)})


def _flat(histories: Mapping[str, Mapping[str, Encoded]]) -> list[Argument]:
    arguments: list[Argument] = []
    for workflow, history in histories.items():
        for key, encoded in history.items():
            arguments += workflow, key, encoded.marked
    return arguments
