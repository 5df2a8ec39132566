"""The whole store: its names, queues, workers and schedules."""
