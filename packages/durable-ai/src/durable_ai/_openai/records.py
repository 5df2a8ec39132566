"""How the results of tools and guardrails are recorded.

A record is the result's plain form, which any worker can read. Where that loses information, it
carries metadata in a place where the SDK ignores it: the exact form of the result, and what the
step has changed in the context.
"""

import json
from dataclasses import dataclass
from typing import Any, cast  # noqa: TID251 # their signatures have `Any`

from agents import (
    GuardrailFunctionOutput,
    ToolOutputFileContent,
    ToolOutputImage,
    ToolOutputText,
)
from agents.tool import ValidToolOutputPydanticModelsTypeAdapter
from pydantic import ValidationError
from pydantic_core import to_json

from durable_ai._classes import UnknownClass
from durable_ai._context import AllChanges
from durable_ai._exact import METADATA, NoExactForm, form_of, is_plain, value_of
from durable_flow.runtime.events import log


@dataclass(frozen=True, slots=True)
class ToolResult:
    """The result of a tool.

    `is_error` says that it is the SDK's text for a failure, to which no output schema applies.
    """

    output: object
    is_error: bool = False


def write_tool_result(result: ToolResult, changes: AllChanges) -> object:
    """Returns the record of a tool's step."""
    output = result.output
    if is_plain(output) and not changes and not result.is_error and not _metadata_in(output):
        return output
    plain = _plain(output)
    metadata = _metadata(output, changes) | {"is_error": result.is_error}
    if "value" not in metadata:
        metadata["plain"] = plain
    match plain:
        case [first, *rest] if all(map(_is_content, [first, *rest])):
            return [first | {METADATA: metadata}, *rest]
        case _ if _is_content(plain):
            return plain | {METADATA: metadata}
        case _:
            return {"type": "text", "text": str(output), METADATA: metadata}


def read_tool_result(record: Any) -> ToolResult:
    """Returns the tool's result."""
    metadata = _metadata_in(record)
    if not metadata:
        return ToolResult(record)
    if "plain" in metadata:
        return ToolResult(metadata["plain"])
    try:
        return ToolResult(value_of(metadata["value"]), metadata["is_error"])
    except UnknownClass as unknown:  # the model gets the same text with or without the class
        log.warning("the result of a tool is replayed as text: %s", unknown)
        return ToolResult(_text_in(record))


def write_verdict(verdict: GuardrailFunctionOutput, changes: AllChanges) -> object:
    """Returns the record of a guardrail's step."""
    info = json.loads(
        to_json(verdict.output_info, fallback=str, bytes_mode="base64", inf_nan_mode="strings")
    )
    if is_plain(verdict.output_info) and not changes and not _metadata_in([info]):
        return [info, verdict.tripwire_triggered]
    metadata = _metadata(verdict.output_info, changes) | {"plain": info}
    fields = cast("dict[str, object]", info) if isinstance(info, dict) else {}
    return [fields | {METADATA: metadata}, verdict.tripwire_triggered]


def read_verdict(record: list[Any]) -> GuardrailFunctionOutput:
    """Returns the guardrail's result."""
    info, is_triggered = record
    if metadata := _metadata_in(record):
        try:
            info = value_of(metadata["value"]) if "value" in metadata else metadata["plain"]
        except UnknownClass as unknown:
            log.warning("the result of a guardrail is replayed as plain JSON: %s", unknown)
            info = metadata["plain"]
    return GuardrailFunctionOutput(info, is_triggered)


def write_changes(_: None, changes: AllChanges) -> object:
    """Returns the record of a step that has no result."""
    return {METADATA: {"changes": changes}} if changes else None


def changes_in(record: object) -> AllChanges:
    """Returns what the step changed in the context."""
    return cast("AllChanges", _metadata_in(record).get("changes", {}))


def _metadata(value: object, changes: AllChanges) -> dict[str, object]:
    metadata: dict[str, object] = {"changes": changes}
    try:
        metadata["value"] = form_of(value)
    except NoExactForm as reason:
        log.warning(
            "the result of a tool or guardrail is recorded as text or plain JSON, because it "
            "holds %s",
            reason,
        )
    return metadata


def _metadata_in(record: Any) -> dict[str, Any]:
    match record:
        case [{"durable:exact": metadata}, *_] | {"durable:exact": metadata}:
            # The pattern spells out `METADATA`, because it cannot use a plain name as a key.
            return cast("dict[str, Any]", metadata or {"changes": {}})
        case _:
            return {}


def _text_in(record: Any) -> object:
    match record:
        case {"type": "text", "text": text}:
            return text
        case _:  # images or files
            return record


def _is_content(plain: object) -> bool:
    """Returns whether the SDK sends a value to the model as a text, an image or a file."""
    if not isinstance(plain, dict) or "type" not in plain:
        return False
    try:
        ValidToolOutputPydanticModelsTypeAdapter.validate_python(plain)
    except ValidationError:
        return False
    return True


def _plain(output: Any) -> Any:
    """Returns a tool's result if it is JSON, or else the text that the model receives."""
    content = (ToolOutputText, ToolOutputImage, ToolOutputFileContent)
    if isinstance(output, content):
        return output.model_dump()
    plain = output
    if isinstance(output, list | tuple) and any(
        isinstance(one, content) for one in cast("list[object]", output)
    ):
        plain = [_plain(one) for one in cast("list[object]", output)]
    return plain if is_plain(plain) else str(cast("object", output))
