"""What a workflow is doing, and what holds it up."""
