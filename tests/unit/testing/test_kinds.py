"""Everything that lists faults derives from the one table of kinds."""

import ast
import inspect
import subprocess
import sys

import pytest

from barnabas.cli.faults import command
from barnabas.exploration.planning.fault import Fault
from barnabas.testing import Faults, faults
from barnabas.testing.kinds import ACTIONS
from tools.generate import fault_kinds


def test_the_table_in_the_guide_is_up_to_date():
    assert fault_kinds.render() == fault_kinds.PAGE.read_text(), "run python -m tools.generate.fault_kinds"


@pytest.mark.parametrize("kind", ACTIONS.values())
def test_a_kind_has_a_command_and_a_method_with_type_annotations(kind):
    names = [one.name for one in kind.arguments]
    assert list(inspect.signature(getattr(Faults, kind.action)).parameters)[1 : len(names) + 1] == names
    assert command.commands[kind.action.replace("_", "-")].help == kind.__doc__
    nodes = ast.walk(ast.parse(inspect.getsource(faults)))
    (declared,) = (one for one in nodes if isinstance(one, ast.FunctionDef) and one.name == kind.action)
    assert [one.arg for one in declared.args.args[1:]] == names


@pytest.mark.extended
def test_a_test_broker_records_without_importing_the_exploration():
    program = (
        "import sys, barnabas.testing.in_broker.node_program; sys.exit('barnabas.exploration' in sys.modules)"
    )
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == 0


@pytest.mark.parametrize(
    "text",
    [
        "drop_response:Produce,after=1,broker=0",
        "error:Fetch:NOT_LEADER_OR_FOLLOWER,topic=a,times=all",
        "hold_output:6,topic=a-*#2,after=3,fixture=kafka_broker",
        "rebalance_mid_batch:2,topic=a,group=g",
        "add_partitions:3,topic=a",
        "refuse_alone:2,topic=b,input=a",
        "late_response:0.5,topic=a",
        "none,topic=a",
        "drop_request:Produce + error:Fetch:NOT_LEADER_OR_FOLLOWER",
    ],
)
def test_a_fault_keeps_its_text(text):
    assert Fault.parse(text).option == text
