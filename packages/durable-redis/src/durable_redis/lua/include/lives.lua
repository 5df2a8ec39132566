--@include senders

-- Calls a command on a key with any number of arguments, of which `unpack` takes only some thousands. A pair is never split.
local function call_in_parts(command, key, arguments)
  for first = 1, #arguments, 1000 do
    redis.call(command, key, unpack(arguments, first, math.min(first + 999, #arguments)))
  end
end

-- Removes `records`, which are all of the list, except those for whose key `stays` returns true. These move to the front.
local function remove_records(records, stays)
  local staying, positions, old_fields = {}, {}, {}
  size = 0
  for _, record in ipairs(records) do
    local key, encoding_begins = string.match(record, '^(%Z*)%z%Z*%z()')
    if stays and stays(key) then
      table.insert(positions, key)
      table.insert(positions, #staying)
      table.insert(staying, record)
      size = size + #record - encoding_begins + 1
    else
      table.insert(old_fields, key)
      table.insert(old_fields, TIME_OF .. key)
    end
  end
  call_in_parts('HDEL', R, old_fields)
  redis.call('HDEL', R, FIRST, SIZE)
  redis.call('UNLINK', L)
  if staying[1] then
    call_in_parts('RPUSH', L, staying)
    call_in_parts('HSET', R, positions)
    redis.call('HSET', R, FIRST, string.match(staying[1], '^%Z*%z.(%d*)'))
  end
end

local function has_entity_turn(records)
  for _, record in ipairs(records) do
    if string.find(record, '^life:entity:turn:') then
      return true
    end
  end
  return false
end

-- Removes records as `remove_records` does, and old ids. `read` is the number of the last message that goes. `is_entity` is for an entity whose
-- records may not show that.
local function clear(read, is_entity, stays)
  local records = redis.call('LRANGE', L, 0, -1)
  expire_message_ids(read, is_entity or has_entity_turn(records))
  remove_records(records, stays)
end

-- Removes what a restart does not keep. The arguments are as in `clear`. [DUR-RESTART] [STA-NOTE]
local function end_iteration(read, is_entity)
  local PARENT, STARTED, CANCEL = 'parent:', 'life:start', 'cancel:'
  local is_told = redis.call('HEXISTS', R, 'cancelled:') == 1
  clear(read, is_entity, function(key)
    local message = tonumber(string.match(key, '^inbox:(%d+)$'))
    return (message and message > read) or key == PARENT or key == STARTED or (key == CANCEL and not is_told)
  end)
end

-- Returns the token of the pass that wrote a record, and the record's time; or nil. By that a call recognizes its repeat. [ANY-REPEAT]
local function writer_of(key)
  local position = redis.call('HGET', R, key)
  local time, token = string.match(position and redis.call('LINDEX', L, position) or '', '^%Z*%z.(%d*) %d* (%d*)')
  return token, time
end
