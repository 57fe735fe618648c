"""ValidatingAdmissionPolicies and MutatingAdmissionPolicies, and the match conditions of webhooks.

`dispatcher` runs what `bindings` and `params` find for a request. Expressions run in worker
processes: `evaluation` sends the jobs, and `expressions` and `mutations` are what a worker does.
"""
