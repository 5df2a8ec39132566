#!lua
-- revive: makes a failed workflow due in its own queue.
-- KEYS: all
-- ARGV: workflow, nonce
-- returns: 1 if it had failed, also when this call has revived it already; else 0
-- [DUR-REVIVE] [ANY-REPEAT]
--@include keys
--@include clock
--@include records
--@include wakeups
go_home(ARGV[1])
if redis.call('HGET', C, 'rn') == ARGV[2] then
  return 1
elseif not given_up(ARGV[1]) then
  return 0
end
if redis.call('EXISTS', C) == 1 then
  redis.call('HSET', C, 'rn', ARGV[2])
end
make_due(ARGV[1], true, 0, redis.call('HGET', R, AHEAD))
return 1
