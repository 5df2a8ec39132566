-- Starts a workflow that has no input. ARGV begins with: workflow, marked encoding of the input, that of the start options or '', name of the queue or '',
-- delay, priority, and the tags as in include/tags.lua. [STA-ATOMIC] [STA-QUEUE] [STA-DELAY] [STA-AHEAD]
local function start()
  local workflow, input, start_options, queue, delay, priority, tags = unpack(ARGV, 1, 7)
  go_home(workflow)
  if start_options ~= '' then
    supply(workflow, 'life:start', start_options, '')
  end
  supply(workflow, INPUT, input, '')
  if tags ~= '' then
    change_tags(workflow, tags)
  end
  if redis.call('HEXISTS', R, OUTCOME) == 1 then
    return
  end
  if priority ~= '0' then
    redis.call('HSET', R, AHEAD, priority)
  end

  local callers = KEYS[9]
  local wanted = queue == '' and callers or of_partition('q:' .. queue .. ':z')
  if Z ~= wanted then
    cancel(workflow) -- a message that came before the input has woken it there
    use_callers_queue()
    use_queue(wanted)
  end
  note_home()
  make_due(workflow, false, 0, priority ~= '0' and priority, tonumber(delay))
end
