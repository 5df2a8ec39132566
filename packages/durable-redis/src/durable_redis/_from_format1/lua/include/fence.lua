-- Only the process that began the migration last may write: ARGV[1] is its name. A script returns -1 to any other.
local TAG = string.match(KEYS[1], '^{[^}]*}')
local MIGRATION, COPIED = TAG .. ':layout:migration', TAG .. ':layout:copied'
if redis.call('HGET', MIGRATION, 'holder') ~= ARGV[1] then
  return -1
end

-- Where the records of a workflow, and their list, are built before they replace those of format 1.
local function staged(workflow)
  return TAG .. ':layout:r:' .. workflow, TAG .. ':layout:l:' .. workflow
end
