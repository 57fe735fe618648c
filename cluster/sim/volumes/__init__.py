"""The decisions about replicated volumes, run through faults against a model of DRBD."""
