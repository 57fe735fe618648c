"""What a kind's description names must exist, and what its module has must be found."""

import subprocess
import sys

import pytest

from h9s._pb import access_pb2, coordination_pb2
from h9s.api.kinds import KINDS, Kind, kind_of
from h9s.api.rules import find_rules
from h9s.presentation.columns.column import cell_text
from h9s.presentation.columns.registry import columns_of


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.kind)
def test_the_rules_of_a_kind_are_in_the_module_that_it_names(kind: Kind) -> None:
    # A rule in another module would act only in programs that happen to import that one.
    for each in KINDS:
        find_rules(each.message)
    found = find_rules(kind.message)
    modules = {rule.__module__ for rule in found if rule is not None} - {"h9s.api.rules"}
    in_package = {module for module in modules if module.startswith("h9s.api.rules.")}
    assert in_package == ({f"h9s.api.rules.{kind.rules}"} if kind.rules else set())


@pytest.mark.parametrize("kind", [kind for kind in KINDS if kind.columns], ids=lambda kind: kind.kind)
def test_the_columns_of_a_description_are_shown(kind: Kind) -> None:
    columns = columns_of(kind, "howbectl")
    assert [column.name for column in columns] == ["Name", *kind.columns, "Age"]
    assert all(cell_text(column.cell(kind.message()), 0) for column in columns[1:])


def test_a_column_shows_a_text_or_a_list() -> None:
    lease, user = coordination_pb2.Lease(), access_pb2.User()
    holder, groups = columns_of(kind_of(lease), "kubectl")[1], columns_of(kind_of(user), "kubectl")[1]
    assert (holder.cell(lease), groups.cell(user)) == ("<none>", "<none>")
    lease.spec.holder_identity = "n1"
    user.spec.groups.extend(["a", "b"])
    assert (holder.cell(lease), groups.cell(user)) == ("n1", "a,b")


def test_defaults_import_only_the_module_of_their_kind() -> None:
    program = (
        "import sys; from h9s._pb.config_pb2 import Secret; from h9s.api.defaults import set_defaults;"
        "secret = Secret(); set_defaults(secret);"
        "print(secret.type, 'h9s.api.rules.workloads' in sys.modules)"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert done.stdout.split() == ["Opaque", "False"]
