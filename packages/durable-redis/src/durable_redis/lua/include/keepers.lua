-- The worker that has a workflow in its cache is its keeper. The field h of the claim is keeper|token|until, and counts while that token is the last.
-- A keeper has two keys beside N, which expire: a notification list of its own, and its state. The state is '' while nothing waits for the keeper,
-- and else the time until which others leave wakeups to it. Each poll of the keeper sets it anew. A keeper without a state has stopped.
-- Both names end as that of N does, so the `durable copy` of any release knows that it can leave them behind.
local GRACE, FULL = 500000, '0'

local function state_key(keeper)
  return N .. ':' .. keeper .. ':state:n'
end

-- Makes the holder of C the keeper. Its turn ends, so it has room. [AFF-FIRST]
local function become_keeper(keeper, token, period)
  redis.call('HSET', C, 'h', table.concat({keeper, token, int(now + period)}, '|'))
  local key = state_key(keeper)
  local state = redis.call('GET', key)
  local milliseconds = math.max(math.ceil(period / 1000), redis.call('PTTL', key))
  redis.call('SET', key, state ~= FULL and state or '', 'PX', int(milliseconds))
end

-- [AFF-ABSENT]
local function set_full(keeper, is_full)
  redis.call('SET', state_key(keeper), is_full and FULL or '', 'XX', 'KEEPTTL')
end

-- Returns the keeper to which `taker` leaves a wakeup, and until when; or nil. A deadline beyond the grace is from before the clock was set back.
-- [AFF-GRACE] [AFF-ONLY]
local function left_to(hint, last_token, taker)
  local keeper, token, ends = string.match(hint, '^(%x+)|(%d+)|(%d+)$')
  if keeper == taker or token ~= last_token or tonumber(ends) <= now then
    return nil
  end
  local state = redis.call('GET', state_key(keeper))
  local deadline = state and (tonumber(state) or now + GRACE)
  if deadline and now < deadline and deadline <= now + GRACE then
    return keeper, deadline
  end
end

-- Wakes a keeper, and notes until when others wait for it. [AFF-FIRST]
local function call_keeper(keeper, deadline)
  redis.call('SET', state_key(keeper), int(deadline), 'XX', 'KEEPTTL')
  local list = N .. ':' .. keeper .. ':n'
  if redis.call('LLEN', list) == 0 then
    redis.call('RPUSH', list, '1')
  end
  redis.call('PEXPIRE', list, GRACE / 1000)
end
