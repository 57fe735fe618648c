"""A value that no server has gets a warning only where it decides whether a pod can run."""

from h9s._pb.core_pb2 import Pod
from h9s.api.advice import advice_for
from h9s.api.cluster.components import CONTROL_PLANE_LABEL


def warnings(key, *, is_required):
    pod = Pod()
    affinity = pod.spec.affinity.node_affinity
    if is_required:
        term = affinity.required_during_scheduling_ignored_during_execution.node_selector_terms.add()
    else:
        term = affinity.preferred_during_scheduling_ignored_during_execution.add(weight=1).preference
    term.match_expressions.add(key=key, operator="In", values=[""])
    return list(advice_for(pod, None))


def test_only_a_required_empty_value_of_the_control_plane_label_gets_a_warning():
    (warning,) = warnings(CONTROL_PLANE_LABEL, is_required=True)
    assert ".nodeSelectorTerms[0].matchExpressions[0].key: h9s gives its servers this label" in warning
    assert warnings(CONTROL_PLANE_LABEL, is_required=False) == []


def test_a_deprecated_label_gets_a_warning_in_a_preference_too():
    (warning,) = warnings("beta.kubernetes.io/os", is_required=False)
    assert warning.endswith("is deprecated; use kubernetes.io/os")
