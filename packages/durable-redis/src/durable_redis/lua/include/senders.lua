-- Forgets the senders' ids of messages that went with a restart. It needs include/records.lua. [DUR-RESTART-ONCE]
-- An id has no time, only the number of its message. So once in each period, a check notes up to which number messages are gone, and the next check
-- lets those ids go. An id is therefore kept for one period at least, and usually for less than two.
--@include fields
local IDS_KEPT = 24 * 3600 * 1e6 -- the period

-- Fields of R. CHECKED is the time of the last check, a space, and the number that it noted. While ids are being removed, STALE is the highest number
-- that may go, and CURSOR is where the scan stands. These two begin like SENT, for the reason that TIME_OF does. They must hold numbers, because
-- workers up to 0.14 take them for ids. If one of those removes them, it has removed the stale ids too.
local CHECKED, STALE, CURSOR = '\0d', '\0ss', '\0sc'

-- Removes the stale ids among the next fields.
local function remove_stale_ids(stale, cursor, count)
  local next_cursor, fields = scan_fields(R, cursor, count)
  for place = 1, #fields, 2 do
    local is_id = string.find(fields[place], '^%zs[on]') -- SENT and the prefix of append.lua
    if is_id and tonumber(fields[place + 1]) <= stale then
      redis.call('HDEL', R, fields[place])
    end
  end
  if next_cursor == '0' then
    redis.call('HDEL', R, STALE, CURSOR)
  else
    redis.call('HSET', R, STALE, int(stale), CURSOR, next_cursor)
  end
end

-- Notes that the messages up to a number go with the iteration that ends, and removes some old ids. It looks at a page of fields, and at a few more
-- for each of those messages, so that a scan ends however many messages come between two calls.
local function expire_message_ids(read)
  local PAGE, FOR_EACH_MESSAGE = 1000, 4
  local messages, gone_before, check, stale, cursor = unpack(redis.call('HMGET', R, MESSAGES, GONE, CHECKED, STALE, CURSOR))
  gone_before = tonumber(gone_before or '0')
  local gone = math.max(gone_before, math.min(read, tonumber(messages or '0')))
  redis.call('HSET', R, GONE, int(gone)) -- before any HDEL: a full server below 7.0 refuses only the first write of a script

  local checked, gone_then = string.match(check or '0 0', '^(%d+) (%d+)$')
  if now - tonumber(checked) > IDS_KEPT then
    redis.call('HSET', R, CHECKED, clock .. ' ' .. int(gone))
    stale = gone_then ~= '0' and gone_then -- a scan that has not ended goes on from its cursor, or it might never reach the last fields
  end
  if stale then
    local leaving = math.min(gone - gone_before, redis.call('LLEN', L)) -- numbers may have gaps
    remove_stale_ids(tonumber(stale), cursor or '0', int(PAGE + FOR_EACH_MESSAGE * leaving))
  end
end
