# The types of h9s.io/v1 that have no message: for each field, its type and what `kubectl explain` says.
# A type is a scalar (bool, double, int32, int64, string), a type of this file, or one such as meta.ObjectMeta,
# meta.Time or meta.RawExtension (any object). "[]" before it makes a list, "{}" a map.
# The description of a kind is in descriptions.yaml.

Change:
  type: [string, "LIST, SYNCED, CHANGE, BOOKMARK or ERROR."]
