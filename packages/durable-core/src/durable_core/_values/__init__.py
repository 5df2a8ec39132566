"""Typed values on their way into a store and back.

`durable_core.parsing` and `durable_core.codec` are the public side.

| module | job |
| --- | --- |
| `plain_form` | turns a value into what JSON has, or refuses it |
| `declared`, `declared_forms` | convert sets, bytes, paths and keys where a type declares them |
| `sent_types` | checks at the read what a sender converted without knowing the type |
| `notes` | metadata that JSON cannot hold (time zones, unset fields), kept beside the value |
| `zones` | stores and restores the zone of a datetime |
| `hints` | evaluates and unwraps type annotations |
| `classes` | one view of pydantic models, dataclasses and msgspec structs |
| `subclasses` | turns a subclass of a supported type into that type |
| `dumps` | the plain form of what pydantic and msgspec write |
| `readers`, `forms`, `models`, `aliases` | build a value of a declared type from its plain form |
| `unions`, `searches` | choose the member of a union that reads a value |
| `rows` | what a table class of SQLModel does not do itself |
| `rounding` | finds integers that a `float` cannot hold |
| `digits` | reads a `Decimal` from a number that was typed by hand |
| `storable` | finds the types of which no value can be stored |
| `comparison`, `verification` | check at the write that a value will come back as it was given |
| `plans`, `model_plans`, `writers` | spare that check where a type cannot change a value |
| `copies` | gives each caller its own copy of a recorded value |
| `small` | checks and copies small JSON data in one walk |
| `conversions`, `ambiguity` | warn at the read of what the writer could not check |
| `constructors` | warns at the read of a field that a constructor has changed |
| `step_functions` | finds the type that a step function returns |
| `redaction` | keeps values out of error messages |
"""
