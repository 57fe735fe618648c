"""What the howbelet's gRPC services share: checking who calls, answering errors, and calling other nodes."""
