#!lua flags=no-writes
-- ended: says how many workflows of a partition finished and failed, minute by minute.
-- KEYS: all
-- ARGV: since when, how many minutes at most
-- returns: for each minute in which some did: when it began, how many finished, how many failed
-- [CAT-ENDED]
--@include keys
--@include clock
--@include queues
local MINUTE = 60000000
local since, minutes, failures = tonumber(ARGV[1]), {}, failure_sets()

-- A failed workflow that was given an outcome is still among the failures, and is set apart: see counts.lua.
local finished_since = {} -- how many of each minute's failures
for _, workflow in ipairs(failures[1] and redis.call('ZRANGEBYSCORE', M, int(APART), '+inf') or {}) do
  for _, set in ipairs(redis.call('ZSCORE', F, workflow) and failures or {}) do
    local time = tonumber(redis.call('ZSCORE', set, workflow) or nil)
    if time and time >= since then
      local began = time - time % MINUTE
      finished_since[began] = (finished_since[began] or 0) + 1
    end
  end
end

local ends = {F}
for _, set in ipairs(failures) do
  table.insert(ends, set)
end

while #minutes < tonumber(ARGV[2]) do
  local first
  for _, times in ipairs(ends) do
    local time = tonumber(redis.call('ZRANGEBYSCORE', times, int(since), '+inf', 'WITHSCORES', 'LIMIT', 0, 1)[2])
    first = time and math.min(time, first or time) or first
  end
  if not first then
    break
  end
  local began = first - first % MINUTE
  local from, to = int(since), '(' .. int(began + MINUTE)
  local failed = count_in(failures, from, to) - (finished_since[began] or 0)
  table.insert(minutes, {int(began), redis.call('ZCOUNT', F, from, to), failed})
  since = began + MINUTE
end
return minutes
