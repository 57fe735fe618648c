"""Turns what git and ssh say into one message with the cause, and with what to do. Pure.

The same failure gives the same message each time. One that differed from poll to poll would be written to the
store again and again.
"""

from __future__ import annotations

import re
from pathlib import Path

#: What git and ssh say, and what that means. The first match counts.
_CAUSES = {
    r"IDENTIFICATION HAS CHANGED": (
        "the host key of {host} has changed, or the sync was given a wrong one. Ask the server's owner for "
        "the right key, and provide it with --known-hosts"
    ),
    r"Host key verification failed": "the host key of {host} is not known: provide it with --known-hosts",
    r"Load key .*: ": (
        "ssh cannot read the sync's key: provide a private key without a passphrase with --key-file"
    ),
    r"Permission denied \(": (
        "{host} rejected the SSH key: add it to the repository as a deploy key, or provide another one with "
        "--key-file"
    ),
    r"could not read Username|Authentication failed|returned error: 40[13]": (
        "{host} denied access: check the URL, and provide a token that can read the repository with "
        "--token-file. If the token has its own user name, as a deploy token of GitLab does, add --username"
    ),
    r"certificate verif|SSL certificate|verification failed": (
        "the certificate of {host} is not trusted or has expired: use --ca-file for a private CA"
    ),
    r"returned error: 30\d": "{host} redirects to another address: use that URL, which usually ends in .git",
    r"couldn't find remote ref": "{no_branch}",
    r"No space left": "the repository does not fit into {memory} on the server",
}
_MAX_QUOTED_LENGTH = 400


def no_such_branch(branch: str) -> str:
    """Return the message for a repository that lacks the branch. "" stands for its default branch."""
    if branch:
        return f"the repository has no branch {branch}"
    return "the repository is empty, or has no default branch: specify one with --branch"


def explain(error_output: str, *, host: str, branch: str, scratch: Path) -> str:
    """Return the message for a failed git command."""
    for pattern, cause in _CAUSES.items():
        if re.search(pattern, error_output):
            return cause.format(host=host, no_branch=no_such_branch(branch), memory=scratch.parent)
    return f"git cannot read the repository: {_quoted(error_output, scratch) or 'the connection has ended'}"


def _quoted(error_output: str, scratch: Path) -> str:
    """Return git's own words in one line, without prefixes, general advice, and what changes with each
    poll."""
    text = error_output.replace(str(scratch), "")
    text = re.sub(r"(?m)^(fatal|error|remote): ?| after \d+ ms|={4,}", "", text)
    text, _, _ = text.partition("Could not read from remote")
    return " ".join(text.split())[:_MAX_QUOTED_LENGTH]
