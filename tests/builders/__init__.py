"""Builders of the objects that tests need, with one module for each subject.

A builder returns a new object and does no I/O. It must not import from the folders of tests.
"""
