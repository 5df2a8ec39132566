-- Reads about `count` fields of a hash. Returns the next cursor, which is '0' after the last page, and each field followed by its value. A field may
-- come twice. A user whose ACL lacks HSCAN gets all fields at once, and a warning from `durable doctor`.
local function scan_fields(hash, cursor, count)
  local page = redis.pcall('HSCAN', hash, cursor, 'COUNT', count)
  if page.err then
    return '0', redis.call('HGETALL', hash)
  end
  return page[1], page[2]
end
