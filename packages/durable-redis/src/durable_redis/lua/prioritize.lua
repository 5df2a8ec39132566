#!lua
-- prioritize: replaces the priority of a workflow that has begun and not finished.
-- KEYS: all
-- ARGV: workflow, how far ahead of others each of its wakeups goes
-- returns: 1
-- [STA-PRIORITIZE]
--@include keys
--@include clock
--@include records
--@include wakeups
local workflow, priority = ARGV[1], ARGV[2] ~= '0' and ARGV[2]
if redis.call('HEXISTS', R, INPUT) == 0 or redis.call('HEXISTS', R, OUTCOME) == 1 then
  return 1
end
if priority then
  redis.call('HSET', R, AHEAD, priority)
else
  redis.call('HDEL', R, AHEAD)
end
go_home(workflow)
local receipt, attempt, lapses, newer, since = state_of(workflow)
if receipt ~= '' and receipt ~= '!' then -- the acknowledgement reads the priority from here
  set_state(workflow, receipt, attempt, lapses, newer, since, priority or '')
end
return 1
