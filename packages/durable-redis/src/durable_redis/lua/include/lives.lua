-- Notes that the messages up to a number go with the iteration that ends. Senders' ids are kept for at least a day: once a day, it removes the ids of
-- messages that were already gone at the previous check. [DUR-RESTART-ONCE]
local function expire_message_ids(read)
  local DAY, CHECKED = 86400000000, '\0d'
  local known = redis.call('HMGET', R, MESSAGES, GONE, CHECKED)
  local gone = math.max(tonumber(known[2] or '0'), math.min(read, tonumber(known[1] or '0')))
  local checked, gone_then = string.match(known[3] or '0 0', '^(%d+) (%d+)$')
  if now - tonumber(checked) > DAY then
    local fields = gone_then ~= '0' and redis.call('HGETALL', R) or {}
    for place = 1, #fields, 2 do
      if string.sub(fields[place], 1, #SENT) == SENT and tonumber(fields[place + 1]) <= tonumber(gone_then) then
        redis.call('HDEL', R, fields[place])
      end
    end
    redis.call('HSET', R, CHECKED, clock .. ' ' .. int(gone))
  end
  redis.call('HSET', R, GONE, int(gone))
end

-- Removes every record, and returns them.
local function remove_records()
  local records = redis.call('LRANGE', L, 0, -1)
  for _, record in ipairs(records) do
    local key = string.match(record, '^%Z*')
    redis.call('HDEL', R, key, TIME_OF .. key)
  end
  redis.call('UNLINK', L)
  redis.call('HDEL', R, FIRST, SIZE)
  size = 0
  return records
end
