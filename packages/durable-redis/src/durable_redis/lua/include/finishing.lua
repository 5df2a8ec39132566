-- What finish.lua and finish_with.lua share. It needs include/records.lua, claims.lua and wakeups.lua.

-- Returns whether R may have so many fields that its expiry would hold up the server. Retention then leaves the workflow to sweep.lua, whose UNLINK
-- frees it in the background. [DUR-RETENTION]
local function is_large()
  return tonumber(redis.call('HGET', R, MESSAGES) or '0') + redis.call('LLEN', L) > 10000
end

-- Returns whether the inbox has a message with a higher number. [DUR-FINISH-UNREAD]
local function has_message_after(number)
  local messages = redis.call('HMGET', R, MESSAGES, GONE)
  return tonumber(messages[1] or '0') > math.max(number, tonumber(messages[2] or '0'))
end

-- Releases and acknowledges, once the outcome is recorded. `retention` is in milliseconds, or ''.
local function end_with_outcome(workflow, token, given_receipt, retention)
  release(C, workflow, token, '', '')
  local receipt, _, _, _, _, priority = state_of(workflow)
  if receipt == given_receipt then
    forget(workflow, receipt, priority ~= '') -- also when something has arrived since: a finished workflow does not run again
  else
    set_apart(workflow) -- its wakeup is perhaps still there
  end
  if retention ~= '' and not is_large() then
    redis.call('PEXPIRE', R, retention)
    redis.call('PEXPIRE', L, retention)
    redis.call('PEXPIRE', T, retention)
    redis.call('PEXPIRE', C, retention)
  end
end
