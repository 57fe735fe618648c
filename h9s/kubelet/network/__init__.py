"""The pod network of a host with a Docker Engine: pod addresses, one bridge, and routes to the pods of other
hosts.

`pod_network` connects sandboxes and keeps the network in order; `host_network` compares the host with what
it should be, in threads; `host_devices` changes links and routes; `addresses`, `peer_routes`,
`tunnel_peers` and `nftables_rules` compute what is needed and are pure. `docker_resolver` sets up 127.0.0.11
inside a pod, and `connect_retries` tunes its TCP. Only h9s's own devices, routes and rules are ever changed.
Connecting a pod takes 1.5 ms of processor time, less than with the engine's own network.
"""
