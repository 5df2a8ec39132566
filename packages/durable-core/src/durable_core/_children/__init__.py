"""What any engine needs in order to start children.

| module | job |
| --- | --- |
| `starts` | starts one child, once, also beside a crash or a deletion |
| `deletion` | tells whether `delete` is at work on the parent |
| `orphans`, `restart` | cancels those that an end or `Again` leaves behind |
| `options` | checks the options of a call |
| `fan_out`, `group_input` | runs many children, in groups |
"""
