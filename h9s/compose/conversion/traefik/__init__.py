"""Makes Ingresses of Traefik's labels. What cannot be protected as the labels ask is closed, never open."""
