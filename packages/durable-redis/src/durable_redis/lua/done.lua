#!lua flags=allow-oom
-- done: acknowledges, without another wakeup.
-- KEYS: all
-- ARGV: workflow, receipt
-- returns: 1
-- [SCH-DONE-ANSWERS] [SCH-DONE-NEWER] [SCH-DONE-STALE] [SCH-DONE-CANCELLED]
--@include keys
--@include clock
--@include wakeups
done(ARGV[1], ARGV[2])
forget_name(ARGV[1])
return 1
