"""durable beside DBOS, Temporal and bare writes, each through its public API."""
