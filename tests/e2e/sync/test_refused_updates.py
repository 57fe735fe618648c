"""A commit whose pods could not start leaves the stack running, and is tried again."""

from __future__ import annotations

from tests.e2e.sync.conftest import stack


def test_a_sync_tries_a_refused_update_again_without_a_request(site):
    site.commit({"waiting/compose.yaml": stack(environment={"A": "1"})})
    site.add()
    site.await_states()
    assert site.inside("waiting", "echo $A") == "1\n"
    pods = site.names("pods -n waiting")

    # The process runtime has no program for this image.
    site.push({"waiting/compose.yaml": stack(image="no/such:1", command=None)}, code=1)
    assert "no/such:1" in site.folders()["waiting"]["message"]
    placement = {"placement": {"constraints": ["node.labels.waiting == yes"]}}
    site.push({"waiting/compose.yaml": stack(environment={"A": "2"}, deploy=placement)}, code=1)
    assert "was not changed" in site.folders()["waiting"]["message"]
    assert site.names("pods -n waiting") == pods

    site.run(f"label node {site.names('nodes')[0]} waiting=yes")
    site.run_without_request(timeoutSeconds=99)
    site.await_states()
    assert site.inside("waiting", "echo $A") == "2\n"
