"""What a realistic value costs on each path, beside the converters of Temporal and DBOS."""
