-- KEYS come in this order; a script that needs only the first ones is given only those. Of the workflow: R where each record is in the list,
-- L the list of records, C the claim, T its stream. Of its partition: I all workflows, U the unfinished, F those that have finished, by time, M
-- when the last pass of each began or ended. Of the queue: Z when each workflow is due, D the state of each, X what was delivered, N the notification list,
-- B those that failed permanently, by time, Y those that are retrying, by their next attempt, W the last heartbeat of each worker, and S, if there is one,
-- the stream. Keys that few calls need are not passed: their names are made from these, so they are in the same slot.
local R, L, C, T, I, U, F, M, Z, D, X, N, B, Y, W, S = unpack(KEYS, 1, 16)

-- Returns the name of another key of the partition.
local function of_partition(name)
  return string.sub(I, 1, -2) .. name
end

-- Returns the name and the beginning of the keys of each queue of the partition: those that a store has prepared, those that `register_queue` has
-- noted, and the caller's, if it has one.
local function all_queues()
  local queues = Z and {[string.match(Z, '}:q:(.*):z$')] = string.sub(Z, 1, -2)} or {}
  for _, names in ipairs({redis.call('HKEYS', of_partition('queues')), redis.call('SMEMBERS', of_partition('named'))}) do
    for _, name in ipairs(names) do
      queues[name] = of_partition('q:' .. name .. ':')
    end
  end
  return queues
end

-- Wakes the processes that wait for results, if one of them waits for this workflow: see watch.lua. [DUR-RESULT]
local function announce_end(workflow)
  if redis.call('SREM', of_partition('watched'), workflow) == 1 then
    redis.call('XADD', of_partition('ends'), 'NOMKSTREAM', 'MAXLEN', 1, '*', 'w', '')
  end
end
