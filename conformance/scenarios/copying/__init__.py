"""`durable copy`, from each store into Postgres."""
