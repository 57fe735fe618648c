"""The calls about nodes: their heartbeats, their proxies and drains."""
