#!lua flags=allow-oom
-- restart: begins the workflow again with another input. Unread messages, its parent and a cancellation that it was not told of stay, every other record goes. Releases, and
--   answers.
-- KEYS: all, or those of the workflow and its partition
-- ARGV: workflow, token, marked encoding of the input, and of the token, number of the last message that was read, receipt or ''
-- returns: 1, also when this pass has done so already
-- refuses: -1 when the pass is superseded, its turn ended otherwise, or the workflow has an outcome
-- [CKP-RESTART] [DUR-RESTART] [DUR-RESTART-FENCED] [DUR-RESTART-ONCE] [DUR-CO-COMMIT]
--@include keys
--@include clock
--@include records
--@include claims
--@include wakeups
local DAY, CHECKED, PARENT, CANCEL = 86400000000, '\0d', 'parent:', 'cancel:'
local workflow, token, read = ARGV[1], ARGV[2], tonumber(ARGV[5])

local claim = while_held(C, token, 'o')
local known = redis.call('HMGET', R, INPUT, OUTCOME, MESSAGES, GONE, CHECKED)
if not claim or known[2] then
  local input = known[1] and redis.call('LINDEX', L, known[1])
  return input and string.match(input, '^%Z*%z.%d* %d* (%d*)') == token and 1 or -1
end

-- Senders' ids are kept for at least a day. Once a day, remove the ids of messages that were already gone at the previous check.
local gone = math.max(tonumber(known[4] or '0'), math.min(read, tonumber(known[3] or '0')))
local checked, gone_then = string.match(known[5] or '0 0', '^(%d+) (%d+)$')
if now - tonumber(checked) > DAY then
  local fields = gone_then ~= '0' and redis.call('HGETALL', R) or {}
  for place = 1, #fields, 2 do
    if string.sub(fields[place], 1, #SENT) == SENT and tonumber(fields[place + 1]) <= tonumber(gone_then) then
      redis.call('HDEL', R, fields[place])
    end
  end
  redis.call('HSET', R, CHECKED, clock .. ' ' .. int(gone))
end

local staying, is_told = {}, redis.call('HEXISTS', R, 'cancelled:') == 1
for _, record in ipairs(redis.call('LRANGE', L, 0, -1)) do
  local key = string.match(record, '^%Z*')
  local message = tonumber(string.match(key, '^inbox:(%d+)$'))
  if (message and message > read) or key == PARENT or (key == CANCEL and not is_told) then
    table.insert(staying, record)
  end
  redis.call('HDEL', R, key)
end
redis.call('UNLINK', L)
redis.call('HDEL', R, FIRST)
size = 0
for place, record in ipairs(staying) do
  local key, time, encoding = string.match(record, '^(%Z*)%z.(%d*)%Z*%z(.*)$')
  redis.call('RPUSH', L, record)
  redis.call('HSET', R, key, place - 1)
  if place == 1 then
    redis.call('HSET', R, FIRST, time)
  end
  size = size + #encoding
end
redis.call('HSET', R, GONE, int(gone))
add(workflow, INPUT, ARGV[3], ' ' .. token .. ' ' .. claim[3])
add(workflow, 'life:', ARGV[4], ' ' .. token .. ' ' .. claim[3])

release(C, workflow, token, '', '')
if ARGV[6] ~= '' then
  wake_at(workflow, ARGV[6], now, '1', '0')
end
return 1
