#!lua
-- begin: takes what is due, claims it and loads it.
-- KEYS: all; the keys of records, list and claim have an empty id, and the script appends the id of each workflow
-- ARGV: nonce, lease, budget, how many turns at most, worker, '1' to record its heartbeat, the caller's name as a keeper or '' if it does not wait,
--   with how many turns it is full or '' if it keeps nothing here
-- returns: in how many microseconds to look again or '', 1 when more may be due, then for each turn: workflow, receipt, attempt, lapses,
--   due time, token, when it was granted, and its records, or nil where there are more than a turn brings; then 1 if this call is a repeat
-- It picks the workflows itself, so their keys are not in KEYS, but they are in the same slot. It reads all of them before it writes, so that an
-- error leaves nothing half done. [DUR-BEGIN] [DUR-BEGIN-ALL] [DUR-BEGIN-FRESH] [DUR-BEGIN-REPEAT] [DUR-CO-COMMIT] [CAT-WORKERS] [QUE-PAUSE]
--@include keys
--@include clock
--@include records
--@include claims
--@include wakeups
--@include queues
--@include keepers
local taker, full_at = ARGV[7], tonumber(ARGV[8])
local limit, room = tonumber(ARGV[4]), 2000000 -- bytes that one call brings at most: the server does nothing else meanwhile
local MOST_RECORDS = 64 -- a worker may have a longer history in its cache, and then loads only what is new
local MOST_SKIPPED = 200 -- wakeups that are left to their keepers [AFF-SAME]

local function loaded(workflow, bytes)
  bytes = tonumber(bytes or '0')
  if bytes > room or redis.call('LLEN', L .. workflow) > MOST_RECORDS then
    return false
  end
  room = room - bytes
  return redis.call('LRANGE', L .. workflow, 0, -1)
end

local turns = {}
for place = 1, limit do
  local receipt = ARGV[1] .. '.' .. place
  local workflow, attempt, lapses, since = taken(receipt)
  if not workflow then
    break
  end
  local claim = redis.call('HMGET', C .. workflow, 't', 'l', 'n', 'g')
  if claim[3] == receipt and claim[2] ~= '0' then
    local bytes = redis.call('HGET', R .. workflow, SIZE)
    table.insert(turns, {workflow, receipt, attempt, lapses, since, claim[1], claim[4], loaded(workflow, bytes), 1})
  end
end
if turns[1] then
  return {'', 0, unpack(turns)}
end

if ARGV[6] == '1' then
  redis.call('ZREMRANGEBYSCORE', W, '-inf', int(now - 300000000))
  redis.call('ZADD', W, clock, ARGV[5])
  register_queue()
  if redis.call('SET', of_partition('queues:checked'), '', 'NX', 'PX', 60000) then -- once a minute, however many workers there are
    forget_idle_queues()
  end
end
if is_paused then
  return {'', 0}
end
local window = limit + 32
local due = due_now(window, ARGV[2])
local finished, held, free = {}, {}, {}
local skipped, calls = 0, {}
local place = 1
while due[place] and #free < limit do
  local workflow, time = due[place], due[place + 1]
  local known = redis.call('HMGET', R .. workflow, OUTCOME, SIZE, AHEAD)
  local claim = redis.call('HMGET', C .. workflow, 't', 'l', 'a', 'z', 'k', 'h')
  local lapses = held_until(C .. workflow, claim[2], claim[3])
  local may_skip = claim[6] and taker ~= '' and skipped < MOST_SKIPPED
  if known[1] then
    table.insert(finished, workflow)
  elseif lapses then
    table.insert(held, {workflow = workflow, lapses = lapses, priority = known[3]})
  elseif may_skip and leaves(calls, claim[6], claim[1], taker) then
    if skipped == 0 then -- they stay in Z, so read past them
      window = window + MOST_SKIPPED
      due = redis.call('ZRANGEBYSCORE', Z, '-inf', clock, 'WITHSCORES', 'LIMIT', 0, window)
    end
    skipped = skipped + 1
  else
    table.insert(free, {
      workflow = workflow, time = time, last_token = claim[1], records = loaded(workflow, known[2]), is_empty = not known[2],
      has_queue = (claim[4] or '') ~= '', priority = known[3], position = claim[5], hint = claim[6],
    })
  end
  place = place + 2
end

for _, workflow in ipairs(finished) do
  cancel(workflow)
end
for _, met in ipairs(held) do -- it is due again when the claim expires, or is released
  redis.call('ZADD', Z, met.lapses, met.workflow)
  redis.call('HSET', C .. met.workflow, 'w', '1', 'w:' .. Z, met.lapses)
  if met.priority then
    move_ahead_at(met.workflow, met.lapses)
  end
end
for place, found in ipairs(free) do
  local workflow, receipt = found.workflow, ARGV[1] .. '.' .. place
  local attempt, lapses, since = take(workflow, found.time, receipt, ARGV[2], found.priority, found.position)
  local token = grant(C .. workflow, workflow, found.last_token, receipt, ARGV[3], ARGV[2], ARGV[5], found.is_empty)
  if found.hint then
    redis.call('HDEL', C .. workflow, 'h')
  end
  if not found.has_queue then
    redis.call('HSET', C .. workflow, 'z', Z)
  end
  table.insert(turns, {workflow, receipt, attempt, lapses, since, token, clock, found.records})
end
if full_at then
  set_room(taker, full_at - #free)
  redis.call('UNLINK', N, N .. ':' .. taker .. ':n') -- this poll answers both
end
local is_busy = #free == limit
local again = next_time(is_busy, is_busy and 0 or skipped)
for keeper, call in pairs(calls) do
  set_room(keeper, call.room, call.deadline)
  notify_keeper(keeper)
  again = int(math.min(tonumber(again) or GRACE, call.deadline - now))
end
local more = not is_busy and #due == 2 * window
return {again, more and 1 or 0, unpack(turns)}
