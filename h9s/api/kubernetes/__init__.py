"""Objects in the JSON of Kubernetes' REST API, for gateways and for webhooks."""
