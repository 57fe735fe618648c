"""A stack on three guests, of which one is half broken, while clients outside use it.

`shop` deploys the stack and watches it, `visitors` are its clients, and `faults` harms one machine. `events`
combines these into the events that the tests check and the benchmark times.
"""
