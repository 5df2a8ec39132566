#!lua
-- start: starts a workflow with options, unless it has an input.
-- KEYS: all
-- ARGV: as in include/start.lua
-- returns: 0 if it has started it, 1 if it has this input, or else the stored input with its mark
-- [STA-ATOMIC] [STA-ONCE]
--@include keys
--@include clock
--@include records
--@include wakeups
--@include tags
--@include start
--@include listed
--@include asked

-- An input that was only supplied has woken nothing.
local function wake_if_supplied(workflow)
  local home, claimed_until = unpack(redis.call('HMGET', C, 'z', 'l'))
  local has_begun = home and home ~= ''
  if (has_begun and not is_awaited(INPUT)) or now < tonumber(claimed_until or '0') then
    return
  end
  if ARGV[4] ~= '' then
    use_queue(of_partition('q:' .. ARGV[4] .. ':z'))
  end
  go_home(workflow)
  if not redis.call('ZSCORE', Z, workflow) and not given_up(workflow) then
    note_home()
    make_due(workflow, false, 0, redis.call('HGET', R, AHEAD))
  end
end

local found = stored(INPUT)
if not found then
  start()
  return 0
end
local start_options, _, delay, priority, tags = unpack(ARGV, 3, 7)
local is_plain = start_options == '' and delay == '0' and priority == '0' and tags == ''
if is_plain and redis.call('HEXISTS', R, OUTCOME) == 0 then
  wake_if_supplied(ARGV[1])
end
return found == ARGV[2] and 1 or found
