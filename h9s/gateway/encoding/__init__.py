"""The formats in which objects travel over the REST API."""
