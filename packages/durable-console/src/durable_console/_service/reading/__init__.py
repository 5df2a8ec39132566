"""Reads any store, whatever its queue, codec and size."""
