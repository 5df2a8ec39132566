-- Says whether the last pass waits for a value under a key. A pass of format 1 did not say, so it may wait for any. [DUR-ARRIVE-ASKED]
local function is_awaited(key)
  local left = redis.call('HGET', C, 'p') or ''
  if string.find(left, '^%d+%z%?') then
    return true
  end
  for awaited in string.gmatch(left, '%zvalue %d* [^ ]* (%Z*)') do
    if awaited == key then
      return true
    end
  end
  return false
end

-- Says whether a workflow is known, by its records, its wakeup or its claim, and has not finished; a failed one may be revived.
local function goes_on(workflow, may_have_failed)
  if redis.call('HEXISTS', R, OUTCOME) == 1 then
    return false
  elseif state_of(workflow) == '!' then
    return may_have_failed
  end
  return redis.call('EXISTS', L) == 1 or redis.call('ZSCORE', Z, workflow) ~= false or now < tonumber(redis.call('HGET', C, 'l') or '0')
end

local function not_asked(workflow)
  return {-1, clock, listed(workflow, R, L, C)}
end
