"""Calls that are cancelled or interrupted at each point, and what they leave behind."""
