-- Runs a piece of Lua that sees KEYS, ARGV and a short `redis`, and knows whether it has written. What it does not see, and why:
-- SELECT would move the store's own record, set_repl would keep it from the log, Valkey's `server` would go round this one, and _G and
-- the debug library would give back the real ones. [CKP-TRANSACT-OWN]
local FORBIDDEN = ' SELECT SWAPDB MOVE FLUSHALL FLUSHDB SCRIPT FUNCTION '
-- Any other command may have written once it has succeeded.
local READS = ' GET MGET STRLEN GETRANGE SUBSTR GETBIT BITCOUNT BITPOS BITFIELD_RO LCS EXISTS TYPE TTL PTTL EXPIRETIME PEXPIRETIME'
  .. ' OBJECT DUMP RANDOMKEY KEYS SCAN DBSIZE SORT_RO HGET HMGET HGETALL HKEYS HVALS HLEN HEXISTS HSTRLEN HSCAN HRANDFIELD LLEN LRANGE'
  .. ' LINDEX LPOS SCARD SMEMBERS SISMEMBER SMISMEMBER SRANDMEMBER SINTER SUNION SDIFF SINTERCARD SSCAN ZCARD ZCOUNT ZLEXCOUNT ZSCORE'
  .. ' ZMSCORE ZRANK ZREVRANK ZRANGE ZREVRANGE ZRANGEBYSCORE ZREVRANGEBYSCORE ZRANGEBYLEX ZREVRANGEBYLEX ZRANDMEMBER ZINTER ZUNION'
  .. ' ZDIFF ZINTERCARD ZSCAN XLEN XRANGE XREVRANGE XPENDING XINFO GEOPOS GEODIST GEOHASH GEOSEARCH GEORADIUS_RO GEORADIUSBYMEMBER_RO'
  .. ' PFCOUNT XREAD MEMORY HTTL HPTTL HEXPIRETIME HPEXPIRETIME TIME PING ECHO '
-- These have an effect outside the server's keys, so the server does not count it as a change.
local UNCOUNTED = ' PUBLISH SPUBLISH MIGRATE '
local may_have_written, has_uncounted_effect = false, false

-- Returns the server's count of changes to its keys, or nil if it refuses INFO. A reply cannot tell a write: HSET replies 0 when it changes a field.
local function count_changes()
  local info = redis.pcall('INFO', 'persistence')
  return type(info) == 'string' and string.match(info, 'rdb_changes_since_last_save:(%d+)') or nil
end

-- Returns false only if it is certain that the effect has left nothing. [CKP-TRANSACT-TORN]
local function has_written(changes_before)
  if has_uncounted_effect then
    return true
  end
  return may_have_written and (not changes_before or count_changes() ~= changes_before)
end

local function is_in(text, part)
  return string.find(text, part, 1, true) ~= nil
end

local function caller(raises)
  return function(command, ...)
    local name = ' ' .. string.upper(tostring(command)) .. ' '
    if is_in(FORBIDDEN, name) then
      error('a LuaEffect must not call' .. string.sub(name, 1, -2), 0)
    end
    local reply = redis.pcall(command, ...)
    if type(reply) == 'table' and reply.err then
      -- The command of a module, which has a dot in its name, may fail half way, before it reports its changes.
      has_uncounted_effect = has_uncounted_effect or is_in(name, '.')
      if raises then
        error(reply.err, 0)
      end
    elseif is_in(UNCOUNTED, name) then
      has_uncounted_effect = true
    elseif not is_in(READS, name) then
      may_have_written = true
    end
    return reply
  end
end

local function effect(source, keys, args)
  local head = 'local KEYS, ARGV, redis, server, _G, load, loadstring, getfenv, setfenv, debug, getmetatable = ...; '
  local chunk, wrong = loadstring(head .. source, '=effect')
  if not chunk then
    return false, wrong
  end
  local api = {
    call = caller(true), pcall = caller(false), sha1hex = redis.sha1hex, error_reply = redis.error_reply,
    status_reply = redis.status_reply, setresp = redis.setresp, log = redis.log, LOG_DEBUG = redis.LOG_DEBUG,
    LOG_VERBOSE = redis.LOG_VERBOSE, LOG_NOTICE = redis.LOG_NOTICE, LOG_WARNING = redis.LOG_WARNING,
  }
  local ok, given = pcall(chunk, keys, args, api, api)
  redis.setresp(2)
  if type(given) == 'table' and given.err then
    return false, given.err
  end
  return ok, given
end
