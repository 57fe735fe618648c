"""The whole cluster from a seed: apiservers, schedulers, controller managers and howbelets.

They are the real ones, with their own timings and permissions. gRPC, TLS and the container runtime are
simulated. There are no gateways, proxies, probes, replicated volumes or evictions under pressure.
"""
