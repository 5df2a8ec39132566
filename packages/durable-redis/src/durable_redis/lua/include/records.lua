-- A record in the list L is: key NUL mark time SPACE took SPACE token SPACE worker NUL encoding. Took, token and worker are empty where no pass wrote it.
-- The mark says what the encoding is: a space for text, 'b' for bytes, 't' for torn, and then it is a reason. [CKP-HISTORY-MAKER]
-- R is a hash that gives the position of each key in the list. A key cannot begin with NUL, so these fields are not keys: the number of the last
-- message, up to which number messages went with a restart, the time of the first record, the time of the last one, the size of all encodings, and
-- the number of each message by its sender's id, and how far ahead of others each of its wakeups goes.
local MESSAGES, GONE, FIRST, LAST, SIZE, SENT, AHEAD = '\0n', '\0g', '\0f', '\0l', '\0z', '\0s', '\0a'
-- R also has the time of each large record, so that include/footing.lua need not read it. In stored workflows that field may be
-- missing or out of date. It begins like SENT, because `durable copy` refuses any other field that it does not know.
local TIME_OF, LARGE = '\0st', 4096
local INPUT, OUTCOME, MOST_MESSAGES = 'input', 'outcome:', 9007199254740992
local size = 0

-- Returns what is stored under a key, with its mark in front, and its time; or nil.
local function stored(key)
  local found = redis.call('HMGET', R, key, SIZE)
  size = tonumber(found[2] or '0')
  local record = found[1] and redis.call('LINDEX', L, found[1])
  if record and string.sub(record, 1, #key + 1) == key .. '\0' then -- else the server has dropped the list, and another has begun
    local mark, time, encoding = string.match(record, '^%Z*%z(.)(%d*)%Z*%z(.*)$')
    return mark .. encoding, time
  end
end

-- Adds a record, after `stored` has said that there is none. `maker` is 'took token worker'.
local function add(workflow, key, marked, maker)
  local mark, encoding = string.sub(marked, 1, 1), string.sub(marked, 2)
  local count = redis.call('RPUSH', L, key .. '\0' .. mark .. clock .. ' ' .. maker .. '\0' .. encoding)
  size = size + #encoding
  if count == 1 then
    redis.call('HSET', R, key, '0', FIRST, clock, LAST, clock, SIZE, int(size))
    redis.call('ZADD', I, '0', workflow)
    redis.call('ZADD', U, '0', workflow)
  else
    redis.call('HSET', R, key, int(count - 1), LAST, clock, SIZE, int(size))
  end
  if #encoding >= LARGE then
    redis.call('HSET', R, TIME_OF .. key, clock)
  end
  if key == OUTCOME then
    redis.call('ZREM', U, workflow)
    redis.call('ZADD', F, clock, workflow)
    announce_end(workflow)
  end
end

-- Keeps later messages above an inbox key that did not come from `append`; `number` is '' for other keys. [CKP-APPEND-ABOVE]
local function keep_above(number)
  if number ~= '' and tonumber(number) > tonumber(redis.call('HGET', R, MESSAGES) or '0') then
    redis.call('HSET', R, MESSAGES, number)
  end
end

-- Marks a workflow so that the catalog checks its state separately: see APART.
local function set_apart(workflow)
  local moved = tonumber(redis.call('ZSCORE', M, workflow) or '0')
  if moved < APART then
    redis.call('ZADD', M, int(moved + APART), workflow)
  end
end

-- Writes a value from outside any pass. Returns 1, or the stored value if that differs. [CKP-SUPPLY-ONCE]
local function supply(workflow, key, marked, number)
  local found = stored(key)
  if found and found ~= marked then
    return found
  end
  if not found then
    add(workflow, key, marked, '  ')
    keep_above(number)
    if key == OUTCOME then
      set_apart(workflow) -- its wakeup is perhaps still there
    end
  end
  return 1
end

-- Adds a message above all others, or finds the one that the same sender's id has made before. Returns its number and what is stored, or nil when
-- there is no number left. [CKP-APPEND-ONCE] [CKP-APPEND-REPEAT] [CKP-APPEND-SORTED]
local function append(workflow, marked, id)
  local sent = redis.call('HMGET', R, SENT .. id, GONE)
  local number = sent[1]
  local found = number and stored(string.format('inbox:%020.0f', tonumber(number)))
  if found then
    return number, found
  elseif number and tonumber(number) <= tonumber(sent[2] or '0') then
    return number, marked -- a restart removed it [DUR-RESTART-ONCE]
  end
  number = tonumber(redis.call('HGET', R, MESSAGES) or '0') + 1
  if number >= MOST_MESSAGES then
    return nil
  end
  local key = string.format('inbox:%020.0f', number)
  stored(key)
  add(workflow, key, marked, '  ')
  redis.call('HSET', R, MESSAGES, int(number), SENT .. id, int(number))
  return int(number), marked
end
