#!lua flags=no-writes
-- in_queue: names the next unfinished workflows that are in the caller's queue, or in none.
-- KEYS: all, with the names of an empty id, as in begin
-- ARGV: where to begin, as '[' or '(' and an id; how many ids to look at
-- returns: how many ids there were, the last of them or nil, the names of those in the queue, and of those in none
-- [QUE-WORKFLOWS]
--@include keys
--@include clock
local function scores(set, names)
  return names[1] and redis.call('ZMSCORE', set, unpack(names)) or {}
end

local read, found, without_queue = redis.call('ZRANGEBYLEX', U, ARGV[1], '+', 'LIMIT', 0, ARGV[2]), {}, {}
local times, failures = scores(Z, read), scores(B, read)
for place, name in ipairs(read) do
  local home = (times[place] or failures[place]) and Z or redis.call('HGET', C .. name, 'z')
  if home == Z then
    found[#found + 1] = name
  elseif not home or home == '' then
    without_queue[#without_queue + 1] = name
  end
end
for _, queue in pairs(without_queue[1] and all_queues() or {}) do -- a workflow that has not run yet may have nothing but its wakeup to say where it is
  local left, due = {}, scores(queue .. 'z', without_queue)
  for place, name in ipairs(without_queue) do
    if not due[place] then
      left[#left + 1] = name
    end
  end
  without_queue = left
end
return {#read, read[#read] or false, found, without_queue}
