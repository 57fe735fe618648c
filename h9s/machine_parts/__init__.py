"""What a machine consists of, be it one of `h9s server` and `h9s agent`, of `h9s up` or of the laboratory."""
