"""Deletes a key of an entity, with the requests that have handled its messages."""
