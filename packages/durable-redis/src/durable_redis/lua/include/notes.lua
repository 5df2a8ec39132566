--@include fields

-- Reads a page of a workflow's hash R. Returns the next cursor, and the fields that are no keys of records, each followed by its value.
local function next_notes(r, cursor)
  local next_cursor, fields = scan_fields(r, cursor, 1000)
  local notes = {}
  for at = 1, #fields, 2 do
    if string.byte(fields[at]) == 0 then
      table.insert(notes, fields[at])
      table.insert(notes, fields[at + 1])
    end
  end
  return next_cursor, notes
end
