"""What a workflow is, what it is doing, and what holds it up."""
