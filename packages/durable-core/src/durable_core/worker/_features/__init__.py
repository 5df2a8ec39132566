"""The parts that jobs, entities, holds, children and schedules have in a worker's turn."""
