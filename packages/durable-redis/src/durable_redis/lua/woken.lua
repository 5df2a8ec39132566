#!lua flags=allow-oom
-- woken: notes that waiters were woken, and drops those that are gone. One whose state has changed has asked again since, and is left alone.
-- KEYS: see include/waiters.lua
-- ARGV: for each its id, its state as `advance` gave it, and when it is to ask, or '' if it is gone
-- returns: 1
-- [LIM-WAKE] [LIM-GONE]
--@include waiters
for at = 1, #ARGV, 3 do
  local workflow, asks = ARGV[at], ARGV[at + 2]
  if redis.call('HGET', STATES, workflow) == ARGV[at + 1] then
    if asks == '' then
      drop(workflow)
    else
      local since, _, queue = waiter(workflow)
      redis.call('HSET', STATES, workflow, since .. '|' .. asks .. '|' .. queue)
    end
  end
end
return 1
