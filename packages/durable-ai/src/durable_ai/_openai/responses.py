"""How a model's response is recorded, with the events of its stream."""

import copy
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Any, cast  # noqa: TID251 # their signatures have `Any`

import openai
from agents import (
    Model,
    ModelResponse,
    OpenAIChatCompletionsModel,
    Usage,
)
from agents.items import TResponseStreamEvent
from agents.models.fake_id import FAKE_RESPONSES_ID
from openai.types.responses import (
    Response,
    ResponseCompletedEvent,
    ResponseIncompleteEvent,
    ResponseOutputItem,
    ResponseOutputItemDoneEvent,
    ResponseOutputMessage,
    ResponseOutputText,
    ResponseStreamEvent,
    ResponseTextDeltaEvent,
    ResponseUsage,
)
from pydantic import BaseModel, TypeAdapter

from durable_ai._answers import CutOff
from durable_ai._exact import METADATA, NoExactForm, form_of, value_of
from durable_ai._replaced import replace_methods
from durable_flow.runtime import tell

_USAGE = (
    "input_tokens",
    "input_tokens_details",
    "output_tokens",
    "output_tokens_details",
    "total_tokens",
)
_LAST_EVENTS = (ResponseCompletedEvent, ResponseIncompleteEvent)
_responses = TypeAdapter(ModelResponse)


class _Lenient(openai.BaseModel):
    """Reads items as OpenAI's client does, without validation: providers leave fields out, and add
    types.
    """

    output: list[ResponseOutputItem]
    events: list[ResponseStreamEvent]


def write_response(response: ModelResponse) -> dict[str, object]:
    """Returns the record of a model's step."""
    record = _responses.dump_python(replace(response, output=[]), mode="json", exclude_unset=True)
    # The SDK keeps a provider's updates of the configuration apart from the other items.
    output = getattr(response, "_ordered_output", lambda: response.output)()
    return cast("dict[str, object]", record | {"output": [_dump(item) for item in output]})


def read_response(record: dict[str, Any]) -> ModelResponse:
    """Returns the model's response."""
    response = _responses.validate_python(record | {"output": []})
    response.output = _Lenient.construct(output=record["output"]).output
    has_updates = any(item.get("type") == "configuration_update" for item in record["output"])
    if has_updates and (split := getattr(ModelResponse, "_from_provider_output", None)):
        apart = split(output=response.output, usage=response.usage, response_id=None)
        response.output = apart.output
        cast(Any, response)._configuration_updates = apart._configuration_updates
    return response


def _dump(model: BaseModel) -> dict[str, Any]:
    return model.model_dump(mode="json", exclude_unset=True, by_alias=True, warnings=False)


# Streams


async def stream(
    model: Model, request: dict[str, Any], *, requires_finish_reason: bool
) -> list[TResponseStreamEvent]:
    """Publishes the text of a streaming model, and returns all events of its response."""
    if requires_finish_reason and isinstance(model, OpenAIChatCompletionsModel):
        model = _requiring_finish_reason(model)
    events: list[TResponseStreamEvent] = []
    async for event in model.stream_response(**request):
        if isinstance(event, ResponseTextDeltaEvent):
            tell({"text": event.delta})
        # Copy the event, because the SDK's adapters keep changing items that they have yielded.
        events.append(event.model_copy(deep=True))
    if not any(isinstance(event, _LAST_EVENTS) for event in events):
        raise ConnectionError("the model's response was interrupted")
    return events


def _requiring_finish_reason(model: OpenAIChatCompletionsModel) -> Model:
    """Returns a copy of a model that raises `CutOff` if its stream has no finish reason.

    The SDK checks that only for OpenAI's own servers, and its events do not show it.
    """
    checking = copy.copy(model)

    async def fetch_response(*args: Any, **options: Any) -> object:
        response, chunks = await cast(Any, model)._fetch_response(*args, **options)
        return response, _CheckedChunks(chunks)

    replace_methods(checking, _fetch_response=fetch_response)
    return checking


class _CheckedChunks:
    """A Chat Completions stream that must have a finish reason, or the usage that follows it."""

    def __init__(self, chunks: Any) -> None:
        self._chunks = chunks
        self._iterator = aiter(chunks)
        self._has_ended = False

    def __getattr__(self, name: str) -> Any:
        # `self._chunks` would recurse while `copy` builds an instance that lacks it.
        return getattr(object.__getattribute__(self, "_chunks"), name)

    def __aiter__(self) -> _CheckedChunks:
        return self

    async def __anext__(self) -> Any:
        chunk = await anext(self._iterator, None)
        if chunk is None:
            raise StopAsyncIteration if self._has_ended else CutOff
        if getattr(chunk, "usage", None) or any(
            choice.finish_reason for choice in chunk.choices or ()
        ):
            self._has_ended = True
        return chunk


def response_of(events: list[TResponseStreamEvent]) -> ModelResponse:
    """Returns the response that the events add up to."""
    done = [event.item for event in events if isinstance(event, ResponseOutputItemDoneEvent)]
    last = [event for event in events if isinstance(event, _LAST_EVENTS)][-1]
    whole = last.response
    counts = {name: getattr(whole.usage, name) for name in _USAGE} if whole.usage else {}
    response_id = None if whole.id == FAKE_RESPONSES_ID else whole.id
    response = ModelResponse(
        [], Usage(requests=1, **counts), response_id, getattr(whole, "_request_id", None)
    )
    response.output = whole.output or done  # some providers leave the last event empty
    # Since version 0.30 of the SDK, a model can ask for another turn, or for a pause.
    if (decision := getattr(last, "_agents_control", None)) is not None:
        response.end_turn = decision.end_turn
        response.checkpoint_reason = decision.checkpoint_reason
    return response


def write_events(events: list[TResponseStreamEvent]) -> dict[str, object]:
    """Returns the record of a streamed response.

    Of an event that is like the one before, only what differs is recorded.
    """
    entries: list[dict[str, object]] = []
    previous: dict[str, Any] = {}
    for event in events:
        fields = _dump(event)
        if fields.keys() == previous.keys() and fields["type"] == previous["type"]:
            entries.append(
                {
                    "differs": {
                        name: value for name, value in fields.items() if value != previous[name]
                    }
                }
            )
        else:
            entries.append({"event": fields})
        previous = fields
    metadata: dict[str, object] = {"events": entries}
    # Record the last event in its exact form: the SDK reads usage and the model's decision from its
    # private attributes.
    if isinstance(events[-1], _LAST_EVENTS):
        with suppress(NoExactForm):
            metadata["last"] = form_of(events[-1])
            entries.pop()
    return write_response(response_of(events)) | {METADATA: metadata}


def read_events(record: dict[str, Any]) -> list[TResponseStreamEvent]:
    """Returns the events of a recorded response."""
    if METADATA not in record:
        return list(_events_for(read_response(record)))
    metadata = record[METADATA]
    events: list[dict[str, Any]] = []
    for entry in metadata["events"]:
        events.append(entry["event"] if "event" in entry else events[-1] | entry["differs"])
    last = [value_of(metadata["last"])] if "last" in metadata else []
    return _Lenient.construct(events=events).events + last


def _events_for(response: ModelResponse) -> Iterator[TResponseStreamEvent]:
    """Yields events for a response that was recorded without them, with each text in one piece."""
    for index, item in enumerate(response.output):
        parts = item.content if isinstance(item, ResponseOutputMessage) else []
        for place, part in enumerate(parts):
            if isinstance(part, ResponseOutputText):
                yield ResponseTextDeltaEvent(
                    type="response.output_text.delta",
                    delta=part.text,
                    item_id=item.id or "",
                    output_index=index,
                    content_index=place,
                    logprobs=[],
                    sequence_number=0,
                )
    yield _completed(response)


def _completed(response: ModelResponse) -> ResponseCompletedEvent:
    """Returns the last event of a response."""
    whole = Response(
        id=response.response_id or "",
        created_at=0,
        model="",
        object="response",
        output=response.output,
        parallel_tool_calls=True,
        tool_choice="auto",
        tools=[],
        usage=ResponseUsage(**{name: getattr(response.usage, name) for name in _USAGE}),
    )
    return ResponseCompletedEvent(response=whole, sequence_number=0, type="response.completed")
