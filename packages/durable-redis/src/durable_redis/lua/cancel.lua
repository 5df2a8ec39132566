#!lua flags=allow-oom
-- cancel: deletes the wakeup of a workflow, in any state.
-- KEYS: all
-- ARGV: workflow
-- returns: 1
-- [SCH-CANCEL-ALL]
--@include keys
--@include clock
--@include wakeups
cancel(ARGV[1])
forget_name(ARGV[1])
return 1
