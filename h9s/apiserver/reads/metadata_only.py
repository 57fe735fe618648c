"""Objects without their content. Pure."""

from __future__ import annotations

from h9s._pb import config_pb2, extensions_pb2
from h9s.api.kinds import ApiObject


def metadata_only(obj: ApiObject) -> ApiObject:
    """Return an object of the same type with only the metadata."""
    bare = type(obj)(metadata=obj.metadata)
    if isinstance(bare, config_pb2.Secret):
        # `kubectl apply` keeps the whole Secret in an annotation, and managed fields name its keys.
        bare.metadata.ClearField("annotations")
        bare.metadata.ClearField("managed_fields")
    elif isinstance(bare, extensions_pb2.CustomObject) and isinstance(obj, extensions_pb2.CustomObject):
        bare.api_version, bare.kind, bare.plural = obj.api_version, obj.kind, obj.plural
    return bare
