"""What every engine checks and stores of a step."""
