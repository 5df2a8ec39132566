#!lua flags=allow-oom
-- notify: returns an unused notification token to the list.
-- KEYS: all
-- returns: 1
-- [SCH-NEXT-WAIT]
--@include keys
--@include clock
--@include wakeups
notify()
return 1
