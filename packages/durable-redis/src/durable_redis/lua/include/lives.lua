--@include senders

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

-- Removes what a restart does not keep. `read` is the number of the last message that was read. [DUR-RESTART] [STA-NOTE]
local function end_iteration(read)
  local PARENT, STARTED, CANCEL = 'parent:', 'life:start', 'cancel:'
  expire_message_ids(read)
  local staying, is_told = {}, redis.call('HEXISTS', R, 'cancelled:') == 1
  for _, record in ipairs(remove_records()) do
    local key = string.match(record, '^%Z*')
    local message = tonumber(string.match(key, '^inbox:(%d+)$'))
    if (message and message > read) or key == PARENT or key == STARTED or (key == CANCEL and not is_told) then
      table.insert(staying, record)
    end
  end
  for place, record in ipairs(staying) do
    local key, time, encoding = string.match(record, '^(%Z*)%z.(%d*)%Z*%z(.*)$')
    redis.call('RPUSH', L, record)
    redis.call('HSET', R, key, place - 1)
    if place == 1 then
      redis.call('HSET', R, FIRST, time)
    end
    size = size + #encoding
  end
end

-- Returns the token of the pass that wrote a record, and the record's time; or nil. By that a call recognizes its repeat. [ANY-REPEAT]
local function writer_of(key)
  local position = redis.call('HGET', R, key)
  local time, token = string.match(position and redis.call('LINDEX', L, position) or '', '^%Z*%z.(%d*) %d* (%d*)')
  return token, time
end
