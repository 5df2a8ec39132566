-- Adds a pass's records together with workflows that have finished. It needs include/records.lua, and a namespace of one partition.
-- From `first` on, ARGV has for each record its workflow, its key and its marked encoding. The holder's records come first, and the last key of every
-- other workflow is the outcome.

-- Returns whether one of the other workflows has a record. [FIL-TAKEN]
local function is_any_taken(first)
  for place = first, #ARGV, 3 do
    if ARGV[place + 1] == OUTCOME and redis.call('EXISTS', of_partition('l:' .. ARGV[place])) == 1 then
      return true
    end
  end
  return false
end

-- Adds the records of one workflow to R and L, and returns the place in ARGV after them.
local function add_records(workflow, place, maker)
  while ARGV[place] == workflow do
    add(workflow, ARGV[place + 1], ARGV[place + 2], maker)
    place = place + 3
  end
  return place
end

-- Leaves in C and M what a pass would have left, unless the id has a live claim. A token that a discard has left stays. [FIL-FINISHED]
local function leave_trace(workflow, worker, may_have_wakeup)
  local lapses = redis.call('HGET', C, 'l')
  if lapses and lapses ~= '0' then
    return
  end
  redis.call('HSETNX', C, 't', clock)
  redis.call('HSET', C, 'l', '0', 'u', clock, 'a', '0', 'n', '', 'g', clock, 'o', worker, 'p', '', 'b', '')
  if lapses then
    redis.call('PERSIST', C)
  end
  redis.call('ZADD', M, may_have_wakeup and int(now + APART) or clock, workflow)
end

-- Adds the other workflows. Afterwards R, L and C are those of the last one. [FIL-ATOMIC] [FIL-FINISHED]
local function add_finished(place, maker, worker, retention)
  while ARGV[place] do
    local workflow = ARGV[place]
    R, L, C, size = of_partition('r:' .. workflow), of_partition('l:' .. workflow), of_partition('c:' .. workflow), 0
    local is_known = redis.call('ZSCORE', I, workflow)
    place = add_records(workflow, place, maker)
    leave_trace(workflow, worker, is_known)
    if retention ~= '' then
      redis.call('PEXPIRE', R, retention)
      redis.call('PEXPIRE', L, retention)
      redis.call('PEXPIRE', C, retention)
    end
  end
end
