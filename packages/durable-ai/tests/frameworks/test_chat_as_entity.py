"""A chat is an entity whose state is the agent's history."""

import pytest
from pydantic_ai import Agent, BinaryContent, ModelRetry
from pydantic_ai.messages import ModelMessage
from pydantic_ai.models.test import TestModel

from durable_ai.pydantic_ai import Durability
from durable_conformance.memory import MemoryDurable
from durable_flow import Run, Worker, entity

pytestmark = pytest.mark.slow

PNG = b"\x89PNG\r\n\x1a\n\xff"


async def test_the_history_comes_back_with_images_tool_calls_and_retries():
    agent = Agent(TestModel(), name="chat", capabilities=[Durability()])
    made, failures = [], [ModelRetry("once more")]

    @agent.tool_plain
    async def stock(article: str) -> int:
        if failures:
            raise failures.pop()
        return 3

    @entity
    async def chat(run: Run, text: str, history: list[ModelMessage]) -> None:
        prompt = [text, BinaryContent(PNG, media_type="image/png")]
        history += (await agent.run(prompt, message_history=history)).new_messages()
        made[:] = history

    store = MemoryDurable()
    for text in "hello", "again":
        await chat.send(store, 1, text, once=text)
    await Worker(store).settle([chat])
    history = await chat.state(store, 1)
    assert len(history) == len(made) == 8
    assert history == made
    assert history[0].parts[0].content[1].data == PNG
    assert history[2].parts[0].content == "once more"
