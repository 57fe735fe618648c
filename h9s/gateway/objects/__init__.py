"""The verbs on stored objects: get, list, watch, create, update, patch and delete."""
