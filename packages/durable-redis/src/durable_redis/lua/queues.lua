#!lua flags=no-writes
-- queues: shows each queue of a partition.
-- KEYS: all, with the names of an empty id, as in begin
-- ARGV: for how long a worker may have been silent
-- returns: for each queue its name, 1 if it is paused, how many are due, since when the first is or nil, and when a worker asked last or nil
-- [QUE-LIST]
--@include keys
--@include clock
--@include records
--@include wakeups
local MOST = 1000 -- names in one command
local MOST_URGENT = 10000 -- workflows with a priority that are read in one queue
local apart = redis.call('ZRANGEBYSCORE', M, int(APART), '+inf')

-- Returns the workflows whose time in a set has come but that wait for no worker, since they are held or have finished, and their number.
local function not_waiting(set)
  local found, count = {}, 0
  for first = 1, #apart, MOST do
    for place, time in ipairs(redis.call('ZMSCORE', set, unpack(apart, first, math.min(first + MOST - 1, #apart)))) do
      local workflow = apart[first + place - 1]
      if time and tonumber(time) <= now and (now < tonumber(redis.call('HGET', C .. workflow, 'l') or '0') or redis.call('ZSCORE', F, workflow)) then
        found[workflow], count = true, count + 1
      end
    end
  end
  return found, count
end

-- Returns when the first workflow of a set became due. Those with a priority are out of that order. Past too many of them, it returns the
-- earliest time that is possible.
local function oldest_of(set, left_out, most)
  local oldest = math.huge
  for passed_over = 0, most, 100 do
    local page = redis.call('ZRANGE', set, passed_over, passed_over + 99, 'WITHSCORES')
    for place = 1, #page, 2 do
      local workflow, time = page[place], page[place + 1]
      if tonumber(time) >= oldest or passed_over + 100 > most then
        return math.min(oldest, tonumber(time))
      elseif not left_out[workflow] then
        oldest = math.min(oldest, tonumber(shown_due_time(set, workflow, time, redis.call('HGET', R .. workflow, AHEAD), C .. workflow)))
      end
    end
    if #page < 200 then
      break
    end
  end
  return oldest
end

local function backlog(set)
  local due = redis.call('ZCOUNT', set, '-inf', clock)
  if due == 0 then
    return 0, false
  end
  local left_out, count = not_waiting(set)
  if due == count then
    return 0, false
  end
  return due - count, int(oldest_of(set, left_out, count + MOST_URGENT))
end

local shown = {}
for name, queue in pairs(all_queues()) do
  local due, oldest = backlog(queue .. 'z')
  local asked = redis.call('ZREVRANGEBYSCORE', queue .. 'w', '+inf', int(now - tonumber(ARGV[1])), 'WITHSCORES', 'LIMIT', 0, 1)[2]
  table.insert(shown, {name, redis.call('HEXISTS', queue .. 'x', PAUSED), due, oldest, asked or false})
end
return shown
