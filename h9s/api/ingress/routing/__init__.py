"""How Ingresses become routes. howbe-ingress serves by these rules, and diagnoses judge by the same."""
