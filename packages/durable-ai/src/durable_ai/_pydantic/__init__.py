"""Makes steps of what an agent of Pydantic AI does, for `durable_ai.pydantic_ai`."""
