"""The Docker driver: pods as containers of a Docker Engine.

Each pod has a sandbox container, which owns the pod's network namespace and so its address. The pod's
containers join that namespace: a container can restart while the pod keeps its address. The sandbox must be a
container of the engine, because the engine lets a container join the network of another container, but not a
namespace by its path.
"""
