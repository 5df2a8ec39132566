"""Which store takes a URL."""

ENTRY_POINTS = "durable.stores"

# The schemes of our own stores, each with the store that takes it.
STORES = {
    "sqlite": "sqlite",
    "postgresql": "postgres",
    "postgres": "postgres",
    "redis": "redis",
    "rediss": "redis",
    "redis+cluster": "redis",
    "rediss+cluster": "redis",
    "redis+sentinel": "redis",
    "rediss+sentinel": "redis",
    "unix": "redis",
}
