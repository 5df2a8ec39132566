"""What a model of the OpenAI Agents SDK 0.30 decides about its turn is recorded."""

import agents
import pytest
from agents.testing import ModelStep, ScriptedModel, assistant_message

from durable_ai._openai import responses
from durable_ai.openai_agents import Durability, Runner
from durable_core.errors import Misconfigured

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(
        not hasattr(agents.Model, "with_turn_decision"), reason="the SDK has this from 0.30 on"
    ),
]


@pytest.mark.parametrize("how", ["run", "tells", "streamed"])
@pytest.mark.parametrize(
    ("decision", "output"), [({"end_turn": False}, "done"), ({"checkpoint_reason": "time"}, None)]
)
async def test_a_progress_message_is_not_the_final_output(how, decision, output, passes):
    progress = ModelStep([assistant_message("working")], **decision)
    agent = agents.Agent("clerk", model=ScriptedModel([progress, [assistant_message("done")]]))

    async def ask():
        if how != "streamed":
            config = Durability(tells=how == "tells")
            return (await Runner.run(agent, "Pay.", run_config=config)).final_output
        result = Runner.run_streamed(agent, "Pay.")
        async for _ in result.stream_events():
            pass
        return result.final_output

    assert await passes(ask) == [output, output]


def test_an_update_of_the_configuration_keeps_its_place_in_a_record():
    update = {"type": "configuration_update", "id": "one", "reasoning": {"effort": "low"}}
    response = agents.ModelResponse._from_provider_output(
        output=[update, assistant_message("done")], usage=agents.Usage(), response_id=None
    )

    replayed = responses.read_response(responses.write_response(response))

    assert replayed.output == response.output
    assert replayed.to_input_items() == response.to_input_items()


async def test_live_input_is_refused(passes):
    async def ask():
        config = Durability(input_queue=agents.RunInputQueue())
        with pytest.raises(Misconfigured, match="would lack the messages of an `input_queue`"):
            await Runner.run(
                agents.Agent("clerk", model=ScriptedModel()), "Pay.", run_config=config
            )

    await passes(ask)


@pytest.mark.skipif(not hasattr(agents, "lazy"), reason="this version of the SDK lacks them")
@pytest.mark.parametrize("field", ["skills", "instructions", "tools"])
async def test_an_agent_that_loads_on_demand_is_refused(field, passes):
    fields = {
        "skills": [agents.Skill("refund", description="Refunds.", markdown="Ask first.")],
        "instructions": agents.lazy(lambda: "Be brief."),
        "tools": [agents.lazy(lambda: [])],
    }
    expert = agents.Agent("expert", **{field: fields[field]})

    async def ask():
        with pytest.raises(Misconfigured, match="'expert' has skills, plugins or `lazy` fields"):
            await Runner.run(
                agents.Agent("clerk", model=ScriptedModel(), handoffs=[expert]), "Pay."
            )

    await passes(ask)
