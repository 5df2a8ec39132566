"""One round trip through each payload converter of Temporal."""

from functools import partial

from temporalio.contrib.pydantic import pydantic_data_converter
from temporalio.converter import DataConverter, PayloadConverter


def round_trip(converter: PayloadConverter, value: object, declared: type) -> object:
    return converter.from_payloads(converter.to_payloads([value]), [declared])[0]


CONVERTERS = {
    "Temporal": partial(round_trip, DataConverter.default.payload_converter),
    "Temporal with pydantic": partial(round_trip, pydantic_data_converter.payload_converter),
}
