"""A subscription with webhooks, as an entity: `uvicorn examples.subscriptions.service:app`."""
