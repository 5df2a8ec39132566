#!lua flags=allow-oom
-- pause: releases and acknowledges, with the next wakeup when there is a due time.
-- KEYS: all
-- ARGV: workflow, token, receipt, due time or '', what the pass leaves, traceback
-- returns: 1
-- [DUR-PAUSE] [DUR-PAUSE-SAID] [DUR-TURN-FENCED] [DUR-CO-COMMIT]
--@include keys
--@include clock
--@include claims
--@include wakeups
release(C, ARGV[1], ARGV[2], ARGV[5], ARGV[6])
if ARGV[4] == '' then
  done(ARGV[1], ARGV[3])
else
  wake_at(ARGV[1], ARGV[3], tonumber(ARGV[4]), '1', '0', string.sub(ARGV[5], 1, 1) == 'f')
end
return 1
