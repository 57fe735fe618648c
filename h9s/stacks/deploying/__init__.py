"""Deploys a stack. howbectl, the gateway and a sync all call `deploy.deploy`, with their user's own rights.

Begin with `request` for what a caller passes, and `deploy` for the steps. `stored` makes the requests for a
rollback, a redeploy and an edit in the web page.
"""
