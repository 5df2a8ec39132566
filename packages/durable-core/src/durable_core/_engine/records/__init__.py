"""What only this engine adds to the records of `durable_core._records`."""
