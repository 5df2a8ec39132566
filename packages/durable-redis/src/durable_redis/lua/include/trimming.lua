-- Removes the lowest members of a sorted set whose scores are from zero up to a time, and returns them. It takes only a page, as a burst may have
-- left millions. That keeps up, because whoever adds a member calls this.
local function trim(set, time)
  local members = redis.call('ZRANGEBYSCORE', set, 0, time, 'LIMIT', 0, 256)
  if members[1] then
    redis.call('ZREM', set, unpack(members))
  end
  return members
end
