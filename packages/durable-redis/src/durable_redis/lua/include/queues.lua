-- Returns the name and the beginning of the keys of each queue of the partition: those that a store has prepared, those that `register_queue` has
-- noted, and the caller's.
local function all_queues()
  local queues = {[string.match(Z, '}:q:(.*):z$')] = string.sub(Z, 1, -2)}
  for _, names in ipairs({redis.call('HKEYS', of_partition('queues')), redis.call('SMEMBERS', of_partition('named'))}) do
    for _, name in ipairs(names) do
      queues[name] = of_partition('q:' .. name .. ':')
    end
  end
  return queues
end
