"""What a sync does with the option `rehearse`. This cluster enforces no policies, so no rehearsal passes."""

from __future__ import annotations

from tests.e2e.sync.conftest import stack


def test_only_a_rehearsal_without_a_verdict_is_tried_again(site):
    name = site.name
    site.commit({f"{name}/compose.yaml": stack()})
    site.add()
    site.push({".h9s.yaml": f"folders: {{{name}: {{rehearse: true}}}}"})
    assert "the rehearsal has no verdict" not in site.run(f"why stack/{name} -n {name}")
    assert '"rehearse":true' in site.run(f"get configmaps -n {name} -o yaml").replace(" ", "")

    def record():
        return site.get(f"sync {name}")["status"]["folders"][0]

    def refused_at():
        return site.get(f"stackupdate {name} -n {name}")["metadata"]["resourceVersion"]

    commit = site.push({f"{name}/compose.yaml": stack(environment={"A": "b"})}, code=1)
    assert "does not enforce network policies" in record()["message"]
    assert f"Commit {commit[:10]} of sync {name} was refused" in site.run(f"why stack/{name} -n {name}", None)
    for prune in (True, False, True, False):
        last = refused_at()
        site.run_without_request(prune=prune)
        assert refused_at() != last
    assert "5 rehearsals have had no verdict" in record()["warnings"][-1]
    last = refused_at()
    site.run_without_request(prune=True)
    assert refused_at() == last

    site.push({f"{name}/compose.yaml": stack(environment={"DB_HOST": "db.example.com"})}, code=1)
    assert "service web: a rehearsal would mean nothing" in record()["message"]
    first = refused_at()
    site.run_without_request(prune=False)
    assert refused_at() == first
