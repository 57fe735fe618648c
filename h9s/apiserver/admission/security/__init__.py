"""What the labels of a namespace forbid in it: Kubernetes' Pod Security admission, and confinement."""
