#!lua flags=allow-oom
-- mark_waiting: records in a workflow's claim that it is in a wait list, or is no longer, so that `delete` finds the list.
-- KEYS: R, L and C
-- ARGV: the field, which is 'q:' and the name of the list, and '1' if it waits there
-- returns: 1
-- [LIM-DELETED]
--@include keys
if ARGV[2] == '' then
  redis.call('HDEL', C, ARGV[1])
elseif redis.call('EXISTS', C) == 1 then
  redis.call('HSET', C, ARGV[1], '1')
end
return 1
