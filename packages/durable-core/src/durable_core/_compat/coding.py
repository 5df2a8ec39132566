"""The functions through which a store of the first release uses its codec."""

from collections.abc import Iterable

from durable_core.codec import Coding
from durable_core.contract import CheckpointCodec, Encoded


def encoded_for(codec: CheckpointCodec[Encoded], workflow: str, key: str, value: object) -> Encoded:
    """Encodes a value. Raises: `NotEncodable`, which names workflow and key."""
    return Coding(codec, object).encode(workflow, key, value)[0]


def decoded_for(
    codec: CheckpointCodec[Encoded], workflow: str, key: str, encoded: Encoded
) -> object:
    """Decodes what the store holds. Raises: `NotParsed`, which names workflow and key."""
    return Coding(codec, object).decode(workflow, key, encoded)


def all_decoded(
    codec: CheckpointCodec[Encoded], workflow: str, records: Iterable[tuple[str, Encoded]]
) -> dict[str, object]:
    """Decodes what the store holds under many keys. Raises: `NotParsed`."""
    return Coding(codec, object).decode_all(workflow, dict(records))


def roundtripped(codec: CheckpointCodec[Encoded], value: object) -> object:
    """Returns a value as it would come back from the store. Raises: `NotEncodable`."""
    return Coding(codec, object).roundtrip(value)
