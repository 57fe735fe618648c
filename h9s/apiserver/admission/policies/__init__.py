"""ValidatingAdmissionPolicies and MutatingAdmissionPolicies, and the match conditions of webhooks.

`dispatcher` finds the policies, bindings and parameters for a request. Their expressions run in worker
processes: `evaluation` sends the jobs, and `expressions` and `mutations` are what a worker does.
"""
