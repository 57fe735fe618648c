"""What CustomResourceDefinitions and their objects mean. Pure.

- Definitions: `definitions` (defaults, status), `schema_validation` with `keywords` and `structure`.
- Writing objects: `objects`, which uses `pruning`, `value_validation` and `rule_validation`.
- Reading them: `versions`, `scale`.
"""
