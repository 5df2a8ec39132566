-- Z: when to look at each workflow: since when it is due, until when it sleeps, or when the lease of its delivery ends.
-- D: the state of each, as receipt|attempt|lapses|newer|since|reason. The receipt is '' while nobody has it, and '!' while it has failed; `newer` is 1
-- when it was made due while somebody had it; `since` is when it became due, or when it was given up. Without a state nobody has it, at attempt one.
-- X: the workflow of each receipt, and the server's clock at the last look. N, the bell: a list that idle workers wait on, with one token at most.
local LOOKED = '\0t'
local looked

local function ring()
  if redis.call('LLEN', N) == 0 then
    redis.call('RPUSH', N, '1')
  end
end

-- From here on, uses the queue where the workflow paused last or first ran. Its keys are in the same slot, but not in KEYS. [DUR-ARRIVE-QUEUE]
local function go_home()
  local set = redis.call('HGET', C, 'z')
  if set and set ~= '' and set ~= Z then
    local queue = string.sub(set, 1, -2)
    Z, D, X, N, B, Y, W, S = set, queue .. 'd', queue .. 'x', queue .. 'n', queue .. 'b', queue .. 'y', queue .. 'w', nil
  end
end

local function state_of(workflow)
  local state = redis.call('HGET', D, workflow)
  if not state then
    return '', '1', '0', '0', '', ''
  end
  return string.match(state, '^([^|]*)|(%d+)|(%d+)|([01])|(%-?%d*)|(.*)$')
end

local function set_state(workflow, ...)
  redis.call('HSET', D, workflow, table.concat({...}, '|'))
end

-- The optional stream S only mirrors the other keys: it has an entry for each due workflow, and a pending entry for each taken one. A field of D
-- holds the entry id of each workflow.
local function show(workflow, taken)
  local field = '\0s' .. workflow
  local entry = redis.call('HGET', D, field)
  if not entry then
    entry = redis.call('XADD', S, '*', 'w', workflow)
    redis.call('HSET', D, field, entry)
  end
  if taken and redis.pcall('XCLAIM', S, 'durable', 'durable', 0, entry, 'FORCE', 'JUSTID', 'LASTID', entry).err then
    redis.call('XGROUP', 'CREATE', S, 'durable', '0')
    redis.call('XCLAIM', S, 'durable', 'durable', 0, entry, 'FORCE', 'JUSTID', 'LASTID', entry)
  end
end

local function hide(workflow)
  local entry = S and redis.call('HGET', D, '\0s' .. workflow)
  if entry then
    redis.pcall('XACK', S, 'durable', entry)
    redis.call('XDEL', S, entry)
    redis.call('HDEL', D, '\0s' .. workflow)
  end
end

-- Sets when to look at a workflow that nobody has.
local function set_time(workflow, when)
  redis.call('ZADD', Z, int(when), workflow)
  if when > now then
    hide(workflow)
  elseif S then
    show(workflow)
  end
  if when <= now or redis.call('ZRANGE', Z, 0, 0)[1] == workflow then
    ring()
  end
end

-- Lets a workflow run as soon as it can, and before those that were made due since `ahead` ago. [SCH-READY-EVENTUALLY] [SCH-READY-COALESCE]
-- [DUR-ARRIVE-AHEAD]
local function make_due(workflow, revive, ahead)
  local receipt, attempt, lapses, newer, since, reason = state_of(workflow)
  if receipt == '!' then
    if not revive then
      return
    end
    redis.call('HDEL', D, workflow)
    redis.call('ZREM', B, workflow)
  elseif receipt ~= '' then
    if newer == '0' then
      set_state(workflow, receipt, attempt, lapses, '1', since, reason)
    end
    return
  end
  local time, when = redis.call('ZSCORE', Z, workflow), now - tonumber(ahead)
  if not time or tonumber(time) > when then
    if time then
      redis.call('ZREM', Y, workflow)
    end
    set_time(workflow, when)
  end
end

-- Returns what was already taken under this receipt, or nil, so that a repeated call gets the same answer. [SCH-NEXT-REPEAT]
local function taken(receipt)
  local found = redis.call('HMGET', X, receipt, LOOKED)
  local workflow = found[1]
  looked = found[2]
  if workflow then
    local _, attempt, lapses, _, since = state_of(workflow)
    return workflow, attempt, lapses, since
  end
end

-- After the server's clock was set back: what was due by the old clock is due, and a lease ends within its length. [CKP-CLAIM-BACK]
local function follow_clock(lease)
  for _, workflow in ipairs(redis.call('ZRANGEBYSCORE', Z, '(' .. clock, looked)) do
    redis.call('ZADD', Z, clock, workflow)
    redis.call('ZREM', Y, workflow)
  end
  local last = now + tonumber(lease)
  for _, workflow in ipairs(redis.call('HVALS', X)) do
    local time = redis.call('ZSCORE', Z, workflow)
    if time and tonumber(time) > last then
      redis.call('ZADD', Z, int(last), workflow)
    end
  end
end

-- Returns the due workflows with their times, oldest first. Call `taken` first: it reads the time of the last look. [SCH-NEXT-OLDEST] [SCH-NEXT-DEEP]
local function due_now(limit, lease)
  if looked and tonumber(looked) > now + 1000000 then
    follow_clock(lease)
  end
  return redis.call('ZRANGEBYSCORE', Z, '-inf', clock, 'WITHSCORES', 'LIMIT', 0, limit)
end

-- In how many microseconds to look again, or ''. Another worker has to look when something due is left, and also when this one is busy now: it
-- was perhaps the only one that knew when the next is due.
local function next_time(busy)
  local first = redis.call('ZRANGE', Z, 0, 0, 'WITHSCORES')
  if not busy then
    redis.call('HSET', X, LOOKED, clock)
  end
  if not first[1] then
    return ''
  end
  local time = tonumber(first[2])
  if busy or time <= now then
    ring()
  end
  return int(math.max(time - now, 0))
end

-- Gives a workflow out under a receipt. [SCH-NEXT-ONE] [SCH-NEXT-LAPSED]
local function take(workflow, time, receipt, lease)
  local old, attempt, lapses = state_of(workflow)
  if old ~= '' then
    attempt, lapses = int(tonumber(attempt) + 1), int(tonumber(lapses) + 1)
    redis.call('HDEL', X, old)
  end
  local since = int(tonumber(time))
  set_state(workflow, receipt, attempt, lapses, '0', since, '')
  redis.call('HSET', X, receipt, workflow, LOOKED, clock)
  redis.call('ZADD', Z, int(now + tonumber(lease)), workflow)
  if S then
    show(workflow, true)
  end
  return attempt, lapses, since
end

-- Keeps a delivery for another lease. [SCH-RENEW-SILENT]
local function keep_delivery(workflow, receipt, lease)
  if state_of(workflow) == receipt then
    redis.call('ZADD', Z, 'GT', int(now + tonumber(lease)), workflow)
  end
end

local function forget(workflow, receipt)
  redis.call('HDEL', D, workflow)
  redis.call('HDEL', X, receipt)
  redis.call('ZREM', Z, workflow)
  hide(workflow)
end

-- Answers, and sets the next wakeup; `failed` says that it is another try. [SCH-WAKE-ANSWERS] [SCH-WAKE-NEWER] [SCH-WAKE-STALE] [SCH-WAKE-CANCELLED]
local function wake_at(workflow, receipt, when, attempt, lapses, failed)
  local current, _, _, newer = state_of(workflow)
  if current ~= receipt then
    return
  end
  redis.call('HDEL', X, receipt)
  if attempt == '1' and lapses == '0' then
    redis.call('HDEL', D, workflow)
  else
    set_state(workflow, '', attempt, lapses, '0', '', '')
  end
  hide(workflow)
  when = newer == '1' and math.min(when, now) or when
  set_time(workflow, when)
  if failed and when > now then
    redis.call('ZREMRANGEBYSCORE', Y, '-inf', clock)
    redis.call('ZADD', Y, int(when), workflow)
  end
end

-- Answers. [SCH-DONE-ANSWERS] [SCH-DONE-NEWER] [SCH-DONE-STALE] [SCH-DONE-CANCELLED]
local function done(workflow, receipt)
  local current, _, _, newer = state_of(workflow)
  if current == receipt and newer == '1' then
    wake_at(workflow, receipt, now, '1', '0')
  elseif current == receipt then
    forget(workflow, receipt)
  end
end

-- Answers, and gives the workflow up. [SCH-BURY-KEEPS] [SCH-BURY-CANCELLED] [SCH-BURY-STALE]
local function give_up(workflow, receipt, reason)
  local current, attempt, lapses, newer = state_of(workflow)
  if current == receipt then
    forget(workflow, receipt)
    set_state(workflow, '!', attempt, lapses, newer, clock, reason)
    redis.call('ZADD', B, clock, workflow)
  end
end

-- Forgets the wakeup, whatever it is doing. [SCH-CANCEL-ALL]
local function cancel(workflow)
  local receipt = state_of(workflow)
  forget(workflow, receipt)
  redis.call('ZREM', Y, workflow)
  if receipt == '!' then
    redis.call('ZREM', B, workflow)
  end
end

-- Forgets the name of a workflow of which nothing else is left: its records may be in another store.
local function forget_name(workflow)
  if redis.call('EXISTS', L, C) == 0 and not redis.call('ZSCORE', Z, workflow) then
    redis.call('ZREM', I, workflow)
    redis.call('ZREM', U, workflow)
    redis.call('ZREM', M, workflow)
  end
end

-- Why a workflow has failed, and since when; or nil.
local function given_up(workflow)
  local receipt, _, _, _, since, reason = state_of(workflow)
  if receipt == '!' then
    return reason, since
  end
end
