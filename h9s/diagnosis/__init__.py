"""Says why an object is unwell, and what to do next."""
