"""One round trip through the default serializer of DBOS, which pickles."""

from dbos._serialization import DefaultSerializer

SERIALIZER = DefaultSerializer()


def round_trip(value: object, _declared: type) -> object:
    return SERIALIZER.deserialize(SERIALIZER.serialize(value))


CONVERTERS = {"DBOS": round_trip}
