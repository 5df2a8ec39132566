#!lua flags=no-writes
-- export: returns all that some workflows of a partition hold, except their wakeups. It stops early when the reply is large.
-- KEYS: all, with the names of an empty id, as in begin
-- ARGV: where to begin in I, as a bound of ZRANGEBYLEX
-- returns: for each workflow its id, its records, a page of the fields of R that are no keys, its claim, its stream, its tags, when it last
--   moved, the time of its wakeup if that is yet to be moved ahead, whether it expires, and the cursor for export_notes or '0'
--@include keys
--@include notes
local MOST, MOST_BYTES = 200, 2000000
local found, size = {}, 0
for _, workflow in ipairs(redis.call('ZRANGEBYLEX', I, ARGV[1], '+', 'LIMIT', 0, MOST)) do
  local r, c = R .. workflow, C .. workflow
  local cursor, notes = next_notes(r, '0')
  for _, part in ipairs(notes) do
    size = size + #part
  end
  local records, entries = redis.call('LRANGE', L .. workflow, 0, -1), redis.call('XRANGE', T .. workflow, '-', '+')
  for _, record in ipairs(records) do
    size = size + #record
  end
  for _, entry in ipairs(entries) do
    size = size + #entry[2][2]
  end
  local home = redis.call('HGET', c, 'z')
  local is_pending = home and home ~= '' and redis.call('ZSCORE', string.sub(home, 1, -2) .. 'p', workflow)
  table.insert(found, {
    workflow, records, notes, redis.call('HGETALL', c), entries, redis.call('HGET', of_partition('tags'), workflow),
    redis.call('ZSCORE', M, workflow), is_pending and redis.call('ZSCORE', home, workflow) or false,
    (redis.call('PTTL', r) >= 0 or redis.call('PTTL', c) >= 0) and 1 or 0, cursor,
  })
  if size > MOST_BYTES or cursor ~= '0' then
    break
  end
end
return found
