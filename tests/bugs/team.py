"""Does what a team does: pastes what the strict gate prints for a correct service, until it is green.

The tests of each collection then switch that service's bugs on, beside the same barnabas.toml.
"""

import re
import tomllib

from barnabas.exploration.reporting.acceptances import parse_acceptance

OF_THE_GUIDES = "default,aborted,gaps,partitions"
ROUNDS_MAX = 3


def printed_block(output):
    """Return the block that ends an exploration, also with the lines that it comments out."""
    found = re.search(r"(?ms)^\[explore\]\n.*?^\]$", output)
    return found[0].replace('# "', '"') if found else ""


def paste_until_green(request, directory, explore, *, roles=(), by_design=()):
    """Write barnabas.toml for a correct service, and return its acceptances.

    Accepting a difference or a gap changes no run, so only `--exhaustive` explores again after that. It also
    adds the faults in requests, and the whole budget.

    Args:
        explore: given the kinds and the budget, explores the service in `directory`.
        by_design: the causes that it may have.
    """
    is_exhaustive = request.config.getoption("--exhaustive")
    kinds, budget = (OF_THE_GUIDES, 50) if is_exhaustive else (f"{OF_THE_GUIDES},!requests", 20)
    file, settings = directory / "barnabas.toml", f"\nstrict = true\nroles = {list(roles)}\n"
    file.write_text("[explore]" + settings)
    accepted = []
    for number in range(ROUNDS_MAX + 1):
        found = explore(kinds, budget)
        (directory / f"round-{number}.txt").write_text(found.output)
        assert "strict mode; options from" in found.output, found.output
        assert {cause for _, cause in found.findings} <= set(by_design), found.output
        assert len(re.findall(": (partly safe|safe|differs|broke it)|: BROKE", found.output)) >= 3, (
            found.output
        )
        if not found.code:
            return accepted
        if "To close it: Raise the budget" in found.output:
            budget *= 2
            continue
        block = printed_block(found.output)
        assert block, found.output
        file.write_text(block + settings)
        earlier, accepted = accepted, tomllib.loads(block)["explore"]["accept"]
        assert all(map(parse_acceptance, accepted)), accepted
        if not (found.findings or is_exhaustive):
            counts = re.search(r"because (\d+) difference.s. and (\d+) gap.s. are not accepted", found.output)
            assert sum(map(int, counts.groups())) == len(accepted) - len(earlier), found.output
            return accepted
    raise AssertionError(f"the gate is still red:\n{found.output}")


def check_red(directory, name, found, harms):
    """Check that a bug fails the gate with one of these causes or differences, and not only with a gap."""
    (directory / f"{name}.txt").write_text(found.output)
    shown = {cause for _, cause in found.findings} or set(re.findall(r"Accept: \S+ '?(\w+)", found.output))
    assert (found.code, shown.isdisjoint(harms)) == (1, False), f"{name}:\n{found.output}"
