"""Killing a command's session, on real processes."""

import subprocess

from h9s.kubelet.kernel.kill_session import kill_session, session_members


def test_a_child_that_is_started_in_another_session_during_the_kill_is_killed_too():
    script = "setsid sh -c 'echo $$; read go; sleep 60 & echo started; wait'; true"
    with subprocess.Popen(
        ["sh", "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, start_new_session=True
    ) as command:
        assert command.stdin
        assert command.stdout
        stdin, stdout = command.stdin, command.stdout
        other_leader = int(stdout.readline())

        def is_meant(_pid):
            # The processes have been listed, and none has been killed yet.
            if not stdin.closed:
                stdin.close()
                assert stdout.readline() == b"started\n"
            return True

        assert kill_session(command.pid, is_meant=is_meant)
        assert session_members(other_leader) == []
