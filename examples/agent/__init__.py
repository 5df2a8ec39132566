"""A support agent that issues refunds, and resumes after a crash."""
