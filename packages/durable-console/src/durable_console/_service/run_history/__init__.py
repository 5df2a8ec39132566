"""The runs of one job, workflow or schedule."""
