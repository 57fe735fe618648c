"""Turns a project into the content of a revision, and reads that content as a project again.

`capture` collects the files and variables that a conversion has used. `source` serves them from memory, so a
server can read them without touching any file or variable of its own. `editing` changes them for the web
page. Converting stored content gives the same objects as converting the original files.
"""
