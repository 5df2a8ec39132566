#!lua flags=no-writes
-- find: names the next workflows that may be in a state, without a look at each of them.
-- KEYS: all
-- ARGV: where to begin, state or '', how many ids to look at
-- returns: how many ids there were, the last of them or nil, and the names
-- [CAT-LIST]
--@include keys
--@include clock
local state, count = ARGV[2], tonumber(ARGV[3])
if state == 'running' then -- there are only as many as there are running passes, so return them all at once
  return {0, false, redis.call('ZRANGEBYSCORE', M, int(APART), '+inf'), redis.call('HVALS', X)}
end

-- The sorted set that holds the workflows of this state, and the range of their times.
local later = '(' .. clock
local times, from, to = unpack(({
  due = {Z, '-inf', clock}, sleeping = {Z, later, '+inf'}, retrying = {Y, later, '+inf'}, failed = {B, '-inf', '+inf'}, finished = {F, '-inf', '+inf'},
})[state] or {})
if times and redis.call('ZCOUNT', times, from, to) <= 4 * count then -- there are few: finding them among all ids would take long
  return {0, false, redis.call('ZRANGEBYSCORE', times, from, to)}
end

local names = redis.call('ZRANGEBYLEX', (state == '' or state == 'finished') and I or U, ARGV[1], '+', 'LIMIT', 0, count)
if state == '' or not names[1] then
  return {#names, names[#names] or false, names}
end
local found, known = {}, {redis.call('ZMSCORE', times or Z, unpack(names)), {}}
if state == 'waiting' or state == 'sleeping' then
  known[2] = redis.call('ZMSCORE', state == 'waiting' and B or Y, unpack(names))
end
for place, name in ipairs(names) do
  local time, other = tonumber(known[1][place] or nil), tonumber(known[2][place] or nil)
  local is
  if state == 'waiting' then
    is = not time and not other
  elseif state == 'due' then
    is = time and time <= now
  elseif state == 'sleeping' then
    is = time and time > now and not (other and other > now)
  else
    is = time and (state ~= 'retrying' or time > now)
  end
  if is then
    table.insert(found, name)
  end
end
return {#names, names[#names], found}
