-- The keys of a limit. It needs include/clock.lua.
-- PLACES: its slots, as a sorted set. The score is the time when a slot expires or, if it ends with a pass, the negated token of that pass.
-- NAMES: the names in use, by when they may be deleted. [LIM-LIST]
-- LASTING: the slots that were taken for more than a DAY, all with the same score, so that those of a workflow are found by name. [PLC-KEPT]
-- CLEANUPS: the names whose slots expire, by when to clean up after them. It is the LASTING of the empty name, which no limit has, so
-- `durable copy` knows that it can leave it behind.
-- None has a time to live, or a server with a volatile-* policy could evict locks and quotas. Stored keys may still have one, so each use removes it.
--@include trimming
local PLACES, NAMES, LASTING, CLEANUPS = unpack(KEYS)
local DAY = 24 * 3600 * 1e6

-- Returns the highest score of a sorted set, or zero.
local function last_score(set)
  return tonumber(redis.call('ZRANGE', set, -1, -1, 'WITHSCORES')[2] or 0)
end

-- Removes some expired slots of a limit, and returns how many others have expired.
local function remove_expired(places, lasting)
  local expired = trim(places, clock)
  if not expired[1] then
    return 0
  end
  redis.call('ZREM', lasting, unpack(expired))
  return redis.call('ZCOUNT', places, 0, clock)
end

-- Removes the slots that expire by time if all of them have expired, and otherwise schedules that. It takes any limit of the partition, and returns
-- when its last such slot expires.
local function clean_up_or_schedule(name)
  local tag = string.match(NAMES, '^{[^}]*}')
  local places, lasting = tag .. ':e:' .. name, tag .. ':lasting:' .. name
  local last_end = last_score(places)
  redis.call('PERSIST', places)
  if last_end > now then
    redis.call('PERSIST', lasting)
    -- Within a day, because a hold lasts for a century.
    redis.call('ZADD', CLEANUPS, int(math.min(last_end, now + DAY)), name)
    return last_end
  end
  if redis.call('ZCOUNT', places, '-inf', '(0') == 0 then
    redis.call('UNLINK', places, lasting) -- which frees a large quota in the background
  elseif remove_expired(places, lasting) == 0 then -- steps are running in the others
    redis.call('UNLINK', lasting)
  else
    redis.call('ZADD', CLEANUPS, clock, name)
    return last_end
  end
  redis.call('ZREM', CLEANUPS, name)
  return last_end
end

-- Cleans up after the limits whose time has come, so many at most.
local function clean_up_due(most)
  local names = redis.call('ZRANGEBYSCORE', CLEANUPS, 0, clock, 'LIMIT', 0, most)
  for _, name in ipairs(names) do
    clean_up_or_schedule(name)
  end
  trim(NAMES, clock)
end

-- Call it after the slots have changed: a name that nobody uses again leaves nothing behind.
local function note_use(name)
  local last_end = clean_up_or_schedule(name)
  redis.call('ZADD', NAMES, int(math.max(now + 7 * DAY, last_end)), name)
  redis.call('PERSIST', NAMES)
  clean_up_due(16) -- more than the one that this call has scheduled, so a backlog shrinks
end
