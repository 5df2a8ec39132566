"""What a job adds to a worker's turn. Begin at `registration`."""
