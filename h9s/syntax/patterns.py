"""Builds repeats that never backtrack, for regular expressions that read long texts."""


def possessive(pattern: str, *, least: int = 0) -> str:
    """Match `pattern` as often as it fits, and never backtrack. `least` is 0 or 1.

    Python before 3.11.5 gets the possessive repeat of a group wrong. An atomic group is right, but keeps
    about 200 bytes for each round until it ends, so the rounds are taken a thousand at a time.
    """
    return f"(?>(?:(?>(?:{pattern}){{1,1000}})){{{least},}})"
