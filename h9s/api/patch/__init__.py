"""Kubernetes' patch formats, on documents in JSON's types.

Each function returns a new document that shares nothing with its arguments, or raises InvalidError.
"""

from h9s.api.patch.standard import json_patch, merge_patch
from h9s.api.patch.strategic import strategic_merge_patch

__all__ = ["json_patch", "merge_patch", "strategic_merge_patch"]
