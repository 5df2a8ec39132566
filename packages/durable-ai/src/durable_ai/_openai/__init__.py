"""The parts of `durable_ai.openai_agents`."""
