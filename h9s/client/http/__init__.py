"""HTTP and TLS to pods and Services, over sockets or PortForward calls. For gateways and apiservers."""
