"""Deletes a key with its requests, which are the receipts of its messages."""
