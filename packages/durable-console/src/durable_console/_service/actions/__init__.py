"""What an operator changes, in one workflow or in many."""
