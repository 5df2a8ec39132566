"""Words, numbers and times for the pages and the terminal."""
