"""The workers of a store, the queues that they serve, and the backlog of those."""
