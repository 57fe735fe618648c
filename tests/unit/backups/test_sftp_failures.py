"""The cause that is named when restic cannot reach an SFTP server."""

from h9s.restic import failures

NO_SESSION = "unable to open repository at sftp:nas:/a: unable to start the sftp session, error: EOF"


def test_what_ssh_has_said_is_named():
    error = failures.failure([NO_SESSION, "subprocess ssh: Host key verification failed."], "restic exited")
    assert error.message == "ssh has failed (subprocess ssh: Host key verification failed.)"


def test_the_likely_causes_are_named_if_restic_has_lost_what_ssh_said():
    message = failures.failure([NO_SESSION], "restic exited").message
    assert message.startswith("ssh has failed: check the server, the user, the private key and the host key")
