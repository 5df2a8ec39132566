#!lua flags=allow-oom
-- give_up: acknowledges, and marks the workflow as failed permanently.
-- KEYS: all
-- ARGV: workflow, receipt, reason
-- returns: 1
-- [SCH-BURY-KEEPS] [SCH-BURY-CANCELLED] [SCH-BURY-STALE]
--@include keys
--@include clock
--@include records
--@include wakeups
give_up(ARGV[1], ARGV[2], ARGV[3])
return 1
