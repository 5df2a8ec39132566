#!lua flags=allow-oom
-- advance: says which waiters to wake. They may be in other slots, so the caller wakes them, and then reports that to `woken`.
-- KEYS: see include/waiters.lua
-- ARGV: a workflow that leaves the list or '', how many to wake at most, when the next waiter should ask, the patience, by how much a timer has to
-- be late, after how long an overdue waiter is dropped
-- returns: for each its id, its queue, its state, when it is to ask, and '1' if there is a slot for it
-- [LIM-WAKE] [LIM-NEXT] [LIM-OVERDUE]
--@include clock
--@include waiters
local left, soon, wake = tonumber(ARGV[2]), tonumber(ARGV[3]), {}
if ARGV[1] ~= '' then
  drop(ARGV[1])
end
each_waiter(left + 1, function(workflow)
  local _, asks, queue = waiter(workflow)
  asks = tonumber(asks)
  if asks and asks < now - tonumber(ARGV[4]) then
    if asks < now - tonumber(ARGV[6]) then
      drop(workflow)
    end
    return false
  end
  if not asks or asks > (left > 0 and now or soon + tonumber(ARGV[5])) then
    table.insert(wake, {workflow, queue, redis.call('HGET', STATES, workflow), left > 0 and clock or ARGV[3], left > 0 and '1' or ''})
  end
  left = left - 1
  return left < 0
end)
return wake
