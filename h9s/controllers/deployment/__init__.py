"""The Deployment controller. It keeps one ReplicaSet for each template, and rolls out from one to the
next."""
