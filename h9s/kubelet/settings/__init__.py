"""The howbelet's settings, and how they are parsed. Only data and pure functions.

`howbelet` has all of them together. The other modules have those of the feature with the same name.
"""
