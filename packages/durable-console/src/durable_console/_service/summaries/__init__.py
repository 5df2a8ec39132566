"""The whole store: its overview, names and schedules."""
