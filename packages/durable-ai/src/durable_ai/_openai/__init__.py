"""Makes steps of what an agent of the OpenAI Agents SDK does, for `durable_ai.openai_agents`."""
