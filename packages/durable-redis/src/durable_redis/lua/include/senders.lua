-- Forgets the senders' ids of messages that went with a restart. It needs include/records.lua. [DUR-RESTART-ONCE]
-- An id has no time, only the number of its message. So once in each period, a check notes up to which number messages are gone, and the next check
-- lets those ids go. An id is therefore kept for one period at least, and usually for about two at most. The period is a week for a sender's `once`.
-- It is a day for the ids of an entity, and for the id that a call without `once` gives itself.
--@include fields
local DAY = 24 * 3600 * 1e6
local WEEK = 7 * DAY

-- Fields of R. CHECKED is the time of the last daily check, a space, and the number that it noted. While ids are being removed, STALE is the highest
-- number that may go after a day, and CURSOR is where the scan stands. The weekly check has its time in WEEK_CHECKED, the number that it noted in
-- WEEK_GONE, and the highest number that may go in WEEK_STALE.
-- All but CHECKED begin like SENT, for the reason that TIME_OF does.
local CHECKED, STALE, CURSOR = '\0d', '\0ss', '\0sc'
local WEEK_CHECKED, WEEK_GONE, WEEK_STALE = '\0sw', '\0sg', '\0sx'

-- Removes the stale ids among the next fields.
local function remove_stale_ids(stale, cursor, count, is_entity)
  local stale_once = is_entity and stale or tonumber(redis.call('HGET', R, WEEK_STALE) or '0')
  local highest = {o = stale_once, n = stale} -- by the prefix of append.lua
  local next_cursor, fields = scan_fields(R, cursor, count)
  for place = 1, #fields, 2 do
    local prefix = string.match(fields[place], '^%zs([on])') -- behind SENT
    if prefix and tonumber(fields[place + 1]) <= highest[prefix] then
      redis.call('HDEL', R, fields[place])
    end
  end
  if next_cursor == '0' then
    redis.call('HDEL', R, STALE, CURSOR)
  else
    redis.call('HSET', R, STALE, int(stale), CURSOR, next_cursor)
  end
end

local function check_weekly(gone)
  local checked, gone_then = unpack(redis.call('HMGET', R, WEEK_CHECKED, WEEK_GONE))
  if now - tonumber(checked or '0') > WEEK then
    redis.call('HSET', R, WEEK_CHECKED, clock, WEEK_GONE, int(gone), WEEK_STALE, gone_then or '0')
  end
end

-- Notes that the messages up to a number go with the iteration that ends, and removes some old ids. It looks at a page of fields, and at a few more
-- for each of those messages, so that a scan ends however many messages come between two calls.
local function expire_message_ids(read, is_entity)
  local PAGE, FOR_EACH_MESSAGE = 1000, 4
  local messages, gone_before, check, stale, cursor = unpack(redis.call('HMGET', R, MESSAGES, GONE, CHECKED, STALE, CURSOR))
  gone_before = tonumber(gone_before or '0')
  local gone = math.max(gone_before, math.min(read, tonumber(messages or '0')))
  redis.call('HSET', R, GONE, int(gone)) -- before any HDEL: a full server below 7.0 refuses only the first write of a script

  local checked, gone_then = string.match(check or '0 0', '^(%d+) (%d+)$')
  if now - tonumber(checked) > DAY then
    redis.call('HSET', R, CHECKED, clock .. ' ' .. int(gone))
    stale = gone_then ~= '0' and gone_then -- a scan that has not ended goes on from its cursor, or it might never reach the last fields
    if gone > 0 and not is_entity then
      check_weekly(gone)
    end
  end
  if stale then
    local leaving = math.min(gone - gone_before, redis.call('LLEN', L)) -- numbers may have gaps
    remove_stale_ids(tonumber(stale), cursor or '0', int(PAGE + FOR_EACH_MESSAGE * leaving), is_entity)
  end
end
