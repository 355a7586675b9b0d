"""Shows the records of a diagnosis as `consume` would: decoded, or with a hint at the option for that."""

from collections.abc import Callable

from barnabas.cli.output import print_notice
from barnabas.cli.record_decoder import PartDecoder
from barnabas.cli.record_display import format_hint
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.key_formats import likely_formats
from barnabas.client.selection import read_record
from barnabas.operations.diagnosis.decoded_records import decoded_records
from barnabas.operations.diagnosis.findings import Diagnosis


def with_decoded_records(
    diagnosis: Diagnosis, decoder: PartDecoder | None, connect: Callable[[], Cluster]
) -> Diagnosis:
    """Return the diagnosis with its records decoded, as far as time allows. Print hints for the others."""
    hints = dict[str, None]()

    def read_whole(record: ConsumedRecord) -> ConsumedRecord:
        with connect() as cluster:
            return read_record(cluster, *record[:3])

    def note_hints(record: ConsumedRecord) -> ConsumedRecord:
        for part, data in (("key", record.key), ("value", record.value)):
            hints.update((format_hint(part, guess, "read"), None) for guess in likely_formats(part, data))
        return record

    if decoder is not None:
        return decoded_records(diagnosis, decoder.as_text, read_whole)
    diagnosis.with_records(note_hints)
    for hint in hints:
        print_notice(hint)
    return diagnosis
