-- The tags of a partition. The hash `tagged` has those of each workflow, as name NUL value NUL name NUL value NUL. The sorted set `index` has a member
-- name NUL value NUL workflow for each tag. Both count only while the workflow's hash R has the field TAGGED: R may expire, or be deleted by a
-- release that knows no tags. [TAG-KEPT]
local TAGGED = '\0#'
local tagged, index = of_partition('tags'), of_partition('tag-index')

local function stored_tags(workflow)
  local tags = {}
  for name, value in string.gmatch(redis.call('HGET', tagged, workflow) or '', '(%Z+)%z(%Z*)%z') do
    tags[name] = value
  end
  return tags
end

local function remove_tags(workflow)
  local tags = stored_tags(workflow)
  for name, value in pairs(tags) do
    redis.call('ZREM', index, name .. '\0' .. value .. '\0' .. workflow)
  end
  if next(tags) then
    redis.call('HDEL', tagged, workflow)
  end
end

-- `changes` has, for each tag, its name, NUL, '=' and the value or else '-' to remove it, and NUL. [TAG-SET]
local function change_tags(workflow, changes)
  if redis.call('HSET', R, TAGGED, '') == 1 then
    remove_tags(workflow) -- those of an earlier workflow with this id
  end
  local tags = stored_tags(workflow)
  for name, sign, value in string.gmatch(changes, '(%Z+)%z(.)(%Z*)%z') do
    if tags[name] then
      redis.call('ZREM', index, name .. '\0' .. tags[name] .. '\0' .. workflow)
    end
    tags[name] = sign == '=' and value or nil
    if tags[name] then
      redis.call('ZADD', index, 0, name .. '\0' .. value .. '\0' .. workflow)
    end
  end
  local joined = {}
  for name, value in pairs(tags) do
    table.insert(joined, name .. '\0' .. value .. '\0')
  end
  if joined[1] then
    redis.call('HSET', tagged, workflow, table.concat(joined))
  else
    redis.call('HDEL', tagged, workflow)
  end
end
