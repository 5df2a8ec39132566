#!lua flags=allow-oom
-- wake_at: acknowledges, and sets the next wakeup.
-- KEYS: all
-- ARGV: workflow, receipt, due time, attempt, lapses
-- returns: 1
-- [SCH-WAKE-ANSWERS] [SCH-WAKE-COUNT] [SCH-WAKE-NOT-BEFORE] [SCH-WAKE-NEWER] [SCH-WAKE-CANCELLED] [SCH-WAKE-STALE]
--@include keys
--@include clock
--@include wakeups
wake_at(ARGV[1], ARGV[2], tonumber(ARGV[3]), ARGV[4], ARGV[5])
return 1
