"""The code that all daemons and command lines of h9s share, and ways to run other programs."""
