"""`barnabas explain share`."""

from datetime import datetime
from typing import Any

import click

from barnabas.cli.command_config import command_config_option
from barnabas.cli.explain.source import share_state
from barnabas.cli.options import (
    Bootstrap,
    BootstrapServers,
    GroupName,
    UncheckedTopicName,
    output_option,
)
from barnabas.cli.output import Cell, Column, print_json, print_line, print_table, print_warnings

_COLUMNS = [Column(heading=name) for name in ("Offsets", "State", "Deliveries", "Member", "Locked until")]


@click.command("share")
@click.argument("group", type=GroupName())
@click.argument("topic", type=UncheckedTopicName())
@click.argument("partition", type=click.IntRange(min=0))
@click.argument("offset", type=click.IntRange(min=0), required=False)
@click.option(
    "--bootstrap-server", "-b", type=BootstrapServers(), envvar="BARNABAS_BOOTSTRAP_SERVER",
    help="The address of the partition's leader, on this machine.",
)  # fmt: skip
@command_config_option
@output_option
def explain_share(*, offset: int | None, bootstrap_server: Bootstrap | None, output: str, **key: Any) -> None:
    """Show who in the share group GROUP holds the record at OFFSET and until when, or all records in flight.

    \b
    Examples:
      barnabas explain share workers jobs 0
      barnabas explain share workers jobs 0 1234 --output json
    """
    found = share_state(bootstrap_server, key)
    if offset is not None:
        found["ranges"] = [
            one for one in found["ranges"] if one["first_offset"] <= offset <= one["last_offset"]
        ]
    if output == "json":
        print_json(found)
        return
    if "warning" in found:
        print_warnings([found["warning"]])
    if not found["active"]:
        print_line(
            "No member of {group} is fetching {topic}-{partition}, so no record is held.".format(**key)
        )
        print_line("Record states and delivery counts are shown while a member fetches.")
        print_line("`barnabas groups describe` shows whether the group exists and what it is assigned.")
        return
    start, end = found["start_offset"], found["next_offset"]
    print_line(f"start offset {start}, high watermark {found['high_watermark']}, {end - start} in flight")
    if end - start >= found["window"]:
        print_line(
            f"The window of {found['window']} is full: new records wait until offset {start} is finished."
        )
    if (queue := found.get("dead_letter_queue")) and queue["waiting"]:
        print_line("Records waiting for the dead letter queue {topic} (archiving): {waiting}".format(**queue))
        if queue["error"]:
            print_line(f"The last attempt failed and will be repeated: {queue['error']}")
    if found["ranges"]:
        print_table(_COLUMNS, [_row(one, found) for one in found["ranges"]])
    elif offset is not None:
        print_line(
            f"Offset {offset} {'is finished or was skipped' if offset < start else 'has not been delivered'}."
        )


def _row(one: dict[str, Any], found: dict[str, Any]) -> list[Cell]:
    until = one["locked_until_ms"]
    return [
        f"{one['first_offset']}-{one['last_offset']}",
        one["state"] + " (being stored)" * one["being_stored"],
        f"{one['delivery_count']} of {found['delivery_limit']}",
        one["member_id"],
        until and f"{datetime.fromtimestamp(until / 1000):%X} (in {(until - found['now_ms']) / 1000:.1f} s)",
    ]
