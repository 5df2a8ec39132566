# Included by each entry of docs/implementers/guarantees.md, to show only the text of a docstring.
options:
  members: false
  show_root_heading: false
  show_root_toc_entry: false
  show_bases: false
  merge_init_into_class: false
  separate_signature: false
