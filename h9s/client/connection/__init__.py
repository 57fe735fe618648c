"""How calls reach an apiserver: the transport, the choice of a server, failovers and errors."""
