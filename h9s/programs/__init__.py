"""The frames of h9s' programs: daemons and command lines. Also runs other programs."""
