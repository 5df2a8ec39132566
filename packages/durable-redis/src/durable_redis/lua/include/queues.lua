-- Returns the B of each queue in which workflows have failed.
local function failure_sets()
  local sets = {}
  for _, queue in pairs(all_queues()) do
    if redis.call('EXISTS', queue .. 'b') == 1 then
      table.insert(sets, queue .. 'b')
    end
  end
  return sets
end

-- Returns how many members some sets have together, with a score between two bounds.
local function count_in(sets, from, to)
  local count = 0
  for _, set in ipairs(sets) do
    count = count + redis.call('ZCOUNT', set, from, to)
  end
  return count
end

-- Returns those members.
local function members_in(sets, from, to)
  local members = {}
  for _, set in ipairs(sets) do
    for _, member in ipairs(redis.call('ZRANGEBYSCORE', set, from, to)) do
      members[#members + 1] = member
    end
  end
  return members
end

-- Returns the score that each of some workflows has in one of the sets, or false.
local function scores_in(sets, workflows)
  local scores = sets[1] and workflows[1] and redis.call('ZMSCORE', sets[1], unpack(workflows)) or {}
  for number = 2, workflows[1] and #sets or 0 do
    for place, score in ipairs(redis.call('ZMSCORE', sets[number], unpack(workflows))) do
      scores[place] = scores[place] or score
    end
  end
  return scores
end

-- Forgets the names of the queues that have no wakeup, are not paused, and were not polled lately. The next wakeup notes the name again. The
-- caller's queue stays, and a queue's kind moves to where only `prepare` looks.
local function forget_idle_queues()
  local LATELY, PAUSED = 300000000, '\0p'
  for name, queue in pairs(all_queues()) do
    local is_used = queue .. 'z' == Z or redis.call('EXISTS', queue .. 'z', queue .. 'd') > 0
    if not is_used and redis.call('EXISTS', queue .. 'x', queue .. 'w') > 0 then
      is_used = redis.call('HEXISTS', queue .. 'x', PAUSED) == 1 or redis.call('ZCOUNT', queue .. 'w', int(now - LATELY), '+inf') > 0
    end
    if not is_used then
      local kind = redis.call('HGET', of_partition('queues'), name)
      if kind then
        redis.call('HSET', of_partition('queues:idle'), name, kind)
        redis.call('HDEL', of_partition('queues'), name)
      end
      redis.call('SREM', of_partition('named'), name)
    end
  end
end
