"""Generate src/barnabas/protocol/start_codecs.py: the classes and codecs that every startup needs.

python -m tools.generate.start_codecs [--check]
"""

from barnabas.protocol import schema
from barnabas.protocol.message_source import class_source, codec_source
from tools.generate.output import ROOT, write_or_check

TARGET = ROOT / "src" / "barnabas" / "protocol" / "start_codecs.py"

# Every client requests Metadata first: current clients in version 12 or 13, and liveness probes in an early
# version with the old header.
METADATA_VERSIONS = (1, 12, 13)

# Records that formatting and registration write, and that the next startup reads.
WRITTEN_AND_READ = {
    "SnapshotHeaderRecord": (0,),
    "SnapshotFooterRecord": (0,),
    "KRaftVersionRecord": (0,),
    "VotersRecord": (0,),
    "FeatureLevelRecord": (0,),
    "LeaderChangeMessage": (0,),
    "BeginTransactionRecord": (0,),
    "EndTransactionRecord": (0,),
    "ConfigRecord": (0,),
    "RegisterControllerRecord": (0,),
    "RegisterBrokerRecord": (4,),
    "BrokerRegistrationChangeRecord": (0, 1, 3),
}
READ = {
    "TopicRecord": (0,),
    "PartitionRecord": (2,),
    "ApiVersionsRequest": (0, 3, 4),
    "MetadataRequest": METADATA_VERSIONS,
}
WRITTEN = {"ApiVersionsResponse": (0, 3, 4), "MetadataResponse": METADATA_VERSIONS}

HEADER = '''\
# ruff: noqa
# mypy: ignore-errors
# fmt: off
"""Classes and codecs that every start needs, compiled with the package instead of while it starts.

Written by tools/generate/start_codecs.py with the generators used at run time; see compiler.py.
Each function returns what it defines, and runs with the globals that the compiler gives it. Beside a codec
stand the struct formats that its code calls S0, S1, ...
"""
'''


def module() -> str:
    lines = [HEADER]
    classes, codecs = [], []
    for name in sorted({*WRITTEN_AND_READ, *READ, *WRITTEN}):
        message = schema.load(name)
        lines += ["", *class_source(message), ""]
        classes.append(f'    "{name}": classes_{name},')
        wanted = [(version, True) for version in (WRITTEN_AND_READ | READ).get(name, ())]
        wanted += [(version, False) for version in (WRITTEN_AND_READ | WRITTEN).get(name, ())]
        for version, decoding in wanted:
            source, writer = codec_source(message, version, decoding=decoding)
            lines += ["", *source, ""]
            function = source[0].removeprefix("def ").removesuffix("():")
            codecs.append(f'    ("{name}", {version}, {decoding}): ({function}, {tuple(writer.formats)!r}),')
    lines += ["", "CLASSES = {", *classes, "}", "", "CODECS = {", *codecs, "}"]
    return "\n".join(lines) + "\n"


if __name__ == "__main__":
    write_or_check(TARGET, module())
