"""Copies of several kinds or of single objects, which watches keep up to date."""
