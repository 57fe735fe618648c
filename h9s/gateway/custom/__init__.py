"""Custom resources: what CustomResourceDefinitions add to the REST API."""
