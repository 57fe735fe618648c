"""howbe-gateway: Kubernetes' REST API, translated into calls of the apiservers' gRPC API.

A gateway keeps no state and decides no permission: it calls the apiservers on behalf of its client.
"""
