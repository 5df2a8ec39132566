#!lua flags=allow-oom
-- clean_up_limits: removes what is left of the limits of a partition whose slots have all expired.
-- KEYS: as in include/places.lua, with an empty name
-- returns: 1 if there may be more, else 0
-- It picks the limits itself, so their keys are not in KEYS, but they are in the same slot.
--@include clock
--@include places
local MOST = 100 -- so that the server does other things in between
clean_up_due(MOST)
return redis.call('ZCOUNT', CLEANUPS, 0, clock) + redis.call('ZCOUNT', NAMES, 0, clock) > 0 and 1 or 0
