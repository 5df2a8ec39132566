#!lua
-- deliver_or_start: adds a message, and starts the workflow unless it is running. One that has finished begins anew.
-- KEYS: all
-- ARGV: as in include/start.lua; then the marked encoding of the message, its id as in deliver, and the marked encoding of the first
--   life; then, to begin anew, the last token or '', the next one, and its marked encoding
-- returns: the entry's number and its marked encoding
-- refuses: as deliver; -2, the last token or '', and the clock, when it has to begin anew and was not given the token after that one: only the
--   caller has the codec to encode it
-- [STA-DELIVER] [STA-AGAIN] [STA-REPEAT] [STA-ENDING]
--@include keys
--@include clock
--@include records
--@include claims
--@include wakeups
--@include listed
--@include asked
--@include tags
--@include lives
--@include start
local workflow = ARGV[1]
local message, id, first_life, last_token, token, life = unpack(ARGV, 8, 13)

local function begin_anew(is_wanted)
  clear(MOST_MESSAGES, false)
  remove_tags(workflow)
  redis.call('HDEL', R, AHEAD)
  go_home(workflow)
  cancel(workflow)
  use_callers_queue()
  redis.call('HSET', C, 't', token, 'l', '0', 'n', '', 'p', '', 'b', '')
  if is_wanted then
    let_others_poll(C, workflow)
  end
  for _, key in ipairs({R, C, T}) do -- the finish may have given them a time to live
    redis.call('PERSIST', key)
  end
  redis.call('ZREM', F, workflow)
  redis.call('ZREM', M, workflow)
  add(workflow, 'life:', life, '  ')
end

local known = redis.call('HMGET', R, SENT .. id, INPUT, OUTCOME, AHEAD, MESSAGES)
local is_repeat, has_input, has_finished, priority, messages = unpack(known)
if not is_repeat then
  if tonumber(messages or '0') + 1 >= MOST_MESSAGES then
    return false
  elseif has_finished then
    local claim = redis.call('HMGET', C, 't', 'w')
    if last_token ~= (claim[1] or '') then
      return {-2, claim[1] or '', clock}
    end
    begin_anew(claim[2])
    start()
  elseif has_input then
    go_home(workflow)
    if not goes_on(workflow, false) then
      return not_asked(workflow)
    end
    local holder = redis.call('HGET', C, 't')
    if holder and stored('life:ending:' .. holder) then
      release(C, workflow, holder)
    end
    make_due(workflow, false, 0, priority)
  else
    local is_unknown = redis.call('LLEN', L) == 0
    start()
    if is_unknown then
      add(workflow, 'life:', first_life, '  ')
    end
  end
end
return {append(workflow, message, id)}
