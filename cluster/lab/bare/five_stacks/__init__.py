"""A small installation as people have it, which loses each of its three machines in turn."""
