"""The stack that the test and the benchmark of updates deploy: Django, which migrates its schema when it
starts, and PostgreSQL.

`images` builds the programs, `releases` has the application's versions and its Compose file, and `customer`
is the client that records which writes were confirmed.
"""
