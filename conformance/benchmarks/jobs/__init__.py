"""What a job costs in durable and in other job queues."""
