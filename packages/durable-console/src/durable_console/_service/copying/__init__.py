"""Copies a stopped store into an empty Postgres store."""
