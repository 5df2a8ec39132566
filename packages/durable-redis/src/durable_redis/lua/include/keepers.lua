-- The worker that has a workflow in its cache is its keeper. The field h of the claim is keeper|token|until, and counts while that token is the last.
-- A keeper has two keys beside N, which expire: a notification list of its own, and its state. The state is room|deadline: how many turns it can
-- take, and until when others leave wakeups to it, or '' while none waits. Each poll of the keeper sets it anew. Without a state it has stopped.
-- Both names end as that of N does, so the `durable copy` of any release knows that it can leave them behind.
local GRACE = 500000
local FULL, ROOM_FOR_ONE = '0|', '1|'

local function state_key(keeper)
  return N .. ':' .. keeper .. ':state:n'
end

-- Makes the holder of C the keeper. Its turn ends, so it has room. [AFF-FIRST]
local function become_keeper(keeper, token, period)
  redis.call('HSET', C, 'h', table.concat({keeper, token, int(now + period)}, '|'))
  local key = state_key(keeper)
  local state = redis.call('GET', key) or FULL
  local milliseconds = math.max(math.ceil(period / 1000), redis.call('PTTL', key))
  redis.call('SET', key, state == FULL and ROOM_FOR_ONE or state, 'PX', int(milliseconds))
end

-- [AFF-ABSENT]
local function set_room(keeper, room, deadline)
  redis.call('SET', state_key(keeper), int(room) .. '|' .. (deadline and int(deadline) or ''), 'XX', 'KEEPTTL')
end

-- Returns whether `taker` leaves a wakeup to its keeper, and notes that in `calls`. A deadline beyond the grace is from before the clock was set back.
-- [AFF-GRACE] [AFF-ONLY] [AFF-ROOM]
local function leaves(calls, hint, last_token, taker)
  local keeper, token, ends = string.match(hint, '^(%x+)|(%d+)|(%d+)$')
  if keeper == taker or token ~= last_token or tonumber(ends) <= now then
    return false
  end
  local call = calls[keeper]
  if not call then
    local room, deadline = string.match(redis.call('GET', state_key(keeper)) or FULL, '^(%d+)|(%d*)$')
    call = {room = tonumber(room), deadline = tonumber(deadline) or now + GRACE, wakeups = 0}
  end
  if call.wakeups == call.room or call.deadline <= now or call.deadline > now + GRACE then
    return false
  end
  call.wakeups = call.wakeups + 1
  calls[keeper] = call
  return true
end
