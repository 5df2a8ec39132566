#!lua
-- file_and_restart: begins the workflow again as restart.lua does, adds records as file.lua does, and ends the turn as pause.lua does.
-- KEYS: all
-- ARGV: workflow, token, receipt, number of the last message that was read, due time or '', what the pass leaves, retention in milliseconds or '',
--   the records as in include/filing.lua, of which the first is the input; marks
-- returns: 1, also when this pass has done so already; 0 when one of the other workflows is taken
-- refuses: -1 when the pass is superseded, its turn ended otherwise, or the workflow has an outcome; LOST when a marked record is gone
-- [FIL-RESTART] [FIL-RESTART-REPEAT] [FIL-TAKEN] [FIL-FENCED] [CKP-FOOTING]
--@include filing_restart
