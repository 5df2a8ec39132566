#!lua flags=no-writes
-- format: says in which format the keys of a tag are. It takes a constant time, and only commands that the other scripts need too.
-- KEYS: layout, queues, migration, the marker that no workflow has a tag of its own; I, U, M; Z, D, X, B and S of the caller's queue
-- ARGV: name of the queue, what the keys of records and of their list begin with
-- returns: the layout or '', 'old' for format 1 or 'migrating' or '', and whether the marker is there
-- A store that was never prepared has no layout, so its other keys have to tell.
local LAYOUT, QUEUES, MIGRATION, MARKER, I, U, M, Z, D, X, B, S = unpack(KEYS)

-- Format 1 has the index I without U and M, and records without their list.
local function has_old_records()
  if redis.call('EXISTS', U, M) > 0 then
    return false
  end
  for _, workflow in ipairs(redis.call('ZRANGE', I, 0, 99)) do
    if redis.call('EXISTS', ARGV[2] .. workflow) > redis.call('EXISTS', ARGV[3] .. workflow) then
      return true
    end
  end
end

-- A scheduler of format 1 notes neither its looks in X, nor its workflows in I, nor its failures in B.
local function has_old_wakeups()
  if redis.call('HEXISTS', QUEUES, ARGV[1]) == 1 or redis.call('HEXISTS', X, '\0t') == 1 then
    return false
  end
  local first = redis.call('ZRANGE', Z, 0, 0)[1]
  if first then
    return not redis.call('ZSCORE', I, first)
  end
  return redis.call('EXISTS', D) > redis.call('EXISTS', B)
end

-- In format 1 the state of a workflow ends with the id of its entry in the stream.
local function has_old_stream()
  local entry = redis.call('XRANGE', S, '-', '+', 'COUNT', 1)[1]
  local state = entry and redis.call('HGET', D, entry[2][2])
  return state and string.match(state, '|[sc]([%d-]+)$') == entry[1]
end

local has_set_of_queues = type(redis.pcall('HEXISTS', QUEUES, ARGV[1])) == 'table' and redis.call('EXISTS', QUEUES) == 1
local found = ''
if redis.call('EXISTS', MIGRATION) == 1 then
  found = 'migrating'
elseif has_set_of_queues or has_old_records() or has_old_wakeups() or (redis.call('EXISTS', S) == 1 and has_old_stream()) then
  found = 'old'
end
return {redis.call('GET', LAYOUT) or '', found, redis.call('EXISTS', MARKER)}
