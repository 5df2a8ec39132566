"""The parts of `durable_ai.pydantic_ai`."""
