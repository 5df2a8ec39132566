#!lua
-- make_due: lets a workflow run as soon as it can.
-- KEYS: all
-- ARGV: workflow, '1' to revive it when it has failed, how far ahead of others it goes
-- returns: 1
-- [SCH-READY-EVENTUALLY] [SCH-READY-COALESCE]
--@include keys
--@include clock
--@include records
--@include wakeups
local known = redis.call('HMGET', R, OUTCOME, AHEAD)
if redis.call('EXISTS', L) == 0 then
  redis.call('ZADD', I, 0, ARGV[1])
  redis.call('ZADD', U, 0, ARGV[1])
elseif known[1] then
  set_apart(ARGV[1]) -- no other set says that a finished workflow has a wakeup
end
make_due(ARGV[1], ARGV[2] == '1', ARGV[3], known[2])
return 1
