"""What all daemons that are clients of the API share: their configuration and their Leases."""
