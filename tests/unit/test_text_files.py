"""Each kind of text file that users write, in the encodings that they save it in."""

import logging
import os
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from barnabas.base.text import NotTextError, decode_text
from barnabas.cli.root import root
from barnabas.config.settings import SettingsError, load_settings
from barnabas.exploration import options
from barnabas.net.tls_config import StoreConfig, TlsConfigError
from barnabas.net.tls_stores import read_trusted
from barnabas.operations.registry.schema_files import read_schema
from barnabas.security.errors import SecurityConfigError
from barnabas.security.jaas import read_jaas_file
from barnabas.security.krb5_conf import apply_java_view, realm_of_host
from barnabas.testing import seed

SECRET = "hunter2é"
SAVED = {
    "UTF-8": lambda text: text.encode(),
    "UTF-8 with a mark": lambda text: text.encode("utf-8-sig"),
    "UTF-16 LE": lambda text: f"\ufeff{text}".encode("utf-16-le"),
    "UTF-16 BE": lambda text: f"\ufeff{text}".encode("utf-16-be"),
}
ERRORS = (SettingsError, SecurityConfigError, ValueError)


def setting(path):
    return load_settings(files=[str(path)]).text("broker.rack")


def provided(kind, reference):
    overrides = [
        "config.providers=p",
        f"config.providers.p.class=org.apache.kafka.common.config.provider.{kind}ConfigProvider",
        f"broker.rack=${{p:{reference}}}",
    ]
    return load_settings(overrides=overrides).text("broker.rack")


# A file's name -> its text with {comment} and, in line 2, {value}; and the function that reads the value.
FILES = {
    "server.properties": ("# {comment}\nbroker.rack={value}\n", setting),
    "provided.properties": ("! {comment}\nk={value}\n", lambda path: provided("File", f"{path}:k")),
    "jaas.conf": (
        '/* {comment} */ A {{ // {comment}\nM required password="{value}";\n}};\n',
        lambda path: read_jaas_file(str(path), {})["A"][0].options["password"],
    ),
    "seed.toml": (
        '[users] # {comment}\nann = "{value}"\n',
        lambda path: seed._read(path)["users"]["ann"],
    ),
    "barnabas.toml": (
        '[explore] # {comment}\nreport = "{value}"\n',
        lambda path: Path(options._project_options(path.parent)["report"]).name,
    ),
}
each_file = pytest.mark.parametrize("name", FILES)


@each_file
@pytest.mark.parametrize("encoding", SAVED)
@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_utf_8_and_utf_16_give_the_same_value(tmp_path, name, encoding, newline):
    template, read = FILES[name]
    text = template.format(comment="café", value="Zürich🍵").replace("\n", newline)
    (tmp_path / name).write_bytes(SAVED[encoding](text))
    assert read(tmp_path / name) == "Zürich🍵"


@each_file
def test_a_comment_may_be_in_iso_8859_1(tmp_path, name):
    template, read = FILES[name]
    (tmp_path / name).write_text(template.format(comment="l'été", value="plain"), "latin-1")
    assert read(tmp_path / name) == "plain"


@each_file
@pytest.mark.parametrize(
    ("encoding", "mark", "line"),
    [("latin-1", "", 2), ("utf-32-le", "\ufeff", 1), ("utf-32-be", "\ufeff", 1), ("utf-16-le", "", 1)],
)
def test_other_encodings_are_refused_with_file_line_and_cure(tmp_path, caplog, name, encoding, mark, line):
    template, read = FILES[name]
    (tmp_path / name).write_text(mark + template.format(comment="café", value=SECRET), encoding)
    with pytest.raises(ERRORS) as caught:
        read(tmp_path / name)
    assert f"{tmp_path / name}: line {line} is not UTF-8 text; save the file as UTF-8" in str(caught.value)
    assert "hunter2" not in f"{caught.value}{caplog.text}"


def test_the_escapes_that_the_error_for_a_properties_file_advises_are_read(tmp_path):
    (path := tmp_path / "f").write_bytes(b"broker.rack=Z\xfcrich")
    with pytest.raises(SettingsError, match=r"or use \\uXXXX escapes$"):
        setting(path)
    path.write_bytes(rb"broker.rack=Z\u00fcrich")
    assert setting(path) == "Zürich"


@pytest.mark.parametrize("invisible", ["\ufeff", "\u200b", "\xa0", "\xa0 ", " \xa0 \xa0 "])
@pytest.mark.parametrize("text", ["num.partitions=2\n{}broker.rack=a", "broker.rack=a\\\r\n{}b"])
def test_an_invisible_character_at_the_start_of_a_line_is_refused(tmp_path, text, invisible):
    (path := tmp_path / "f").write_bytes(text.format(invisible).encode())
    with pytest.raises(SettingsError, match="line 2 has a byte order mark, a zero-width space or a no-break"):
        setting(path)


def test_a_zero_width_space_in_a_key_is_refused(tmp_path):
    (path := tmp_path / "f").write_text("broker.rack\u200b=a", "utf-8")
    with pytest.raises(SettingsError, match="line 1 has a byte order mark, a zero-width space"):
        setting(path)


def test_a_no_break_space_inside_a_value_or_a_comment_is_read(tmp_path):
    (path := tmp_path / "f").write_text("#\xa0note\nbroker.rack=a\xa0b", "utf-8")
    assert setting(path) == "a\xa0b"


@pytest.mark.skipif(sys.platform != "linux", reason="other systems need file names to be Unicode")
def test_a_data_directory_whose_name_is_not_utf_8_is_still_found(tmp_path, caplog):
    caplog.set_level(logging.ERROR)  # pytest-xdist crashes on a captured warning that has this path
    (directory := tmp_path / "caf\udce9").mkdir()
    (directory / "meta.properties").write_bytes(b"#\xe9\nversion=1\nnode.id=1\n")
    (path := tmp_path / "f").write_bytes(b"broker.id=7\nlog.dirs=" + os.fsencode(directory))
    settings = load_settings(files=[str(path)])
    assert (list(settings.log_dirs), settings.node_id) == ([str(directory)], 1)


def test_a_file_of_the_directory_provider_must_be_text(tmp_path):
    (tmp_path / "k").write_text(SECRET, "utf-16")
    assert provided("Directory", f"{tmp_path}:k") == SECRET
    (tmp_path / "k").write_text(SECRET, "latin-1")
    with pytest.raises(SettingsError, match=r"/k: line 1 is not UTF-8 text"):
        provided("Directory", f"{tmp_path}:k")


@pytest.mark.parametrize("encoding", ["latin-1", "utf-32"])
@pytest.mark.parametrize("command", ["users create ann --password-file", "topics list --command-config"])
def test_commands_refuse_a_file_before_they_connect(tmp_path, command, encoding):
    (path := tmp_path / "f").write_text(f"ssl.key.password={SECRET}", encoding)
    done = CliRunner().invoke(root, [*command.split(), str(path)])
    assert (done.exit_code, "hunter2" in done.output) == (2, False)
    assert f"{path}: line 1 is not UTF-8 text; save the file as UTF-8" in done.output


def test_a_schema_must_be_text(tmp_path):
    path, text = tmp_path / "a.avsc", '{"type": "string",\r\n"doc": "café"}'
    for save in SAVED.values():
        path.write_bytes(save(text))
        assert read_schema(path).text == '{"type": "string",\n"doc": "café"}'
    for encoding, line in ("latin-1", 2), ("utf-32", 1):
        path.write_bytes(text.encode(encoding))
        with pytest.raises(NotTextError, match=f"line {line} "):
            read_schema(path)


def test_a_pem_file_in_utf_32_is_refused(tmp_path):
    (path := tmp_path / "ca.pem").write_text("-----BEGIN CERTIFICATE-----\n", "utf-32")
    with pytest.raises(TlsConfigError, match=r"ca\.pem: line 1 is not UTF-8 text"):
        read_trusted(StoreConfig(prefix="ssl.truststore", type="PEM", location=str(path)))


@pytest.mark.parametrize("encoding", SAVED)
def test_the_kerberos_library_gets_its_configuration_as_utf_8(tmp_path, monkeypatch, encoding):
    text = "[domain_realm]\n.corp = CORP\n"
    (path := tmp_path / "krb5.conf").write_bytes(SAVED[encoding](text))
    monkeypatch.setenv("KRB5_CONFIG", str(path))
    assert realm_of_host("a.corp") == "CORP"
    apply_java_view({})
    assert Path(os.environ["KRB5_CONFIG"]).read_bytes() == text.encode()


def test_a_kerberos_configuration_in_utf_32_is_refused(tmp_path, monkeypatch):
    (path := tmp_path / "krb5.conf").write_text("[libdefaults]\n", "utf-32")
    monkeypatch.setenv("KRB5_CONFIG", str(path))
    with pytest.raises(SecurityConfigError, match=r"krb5\.conf: line 1 is not UTF-8 text"):
        apply_java_view({})


@pytest.mark.parametrize("end", [b"c", b"\0\xd8c\0", b"\x80\xdcc\0"])
def test_corrupt_utf_16_is_refused_with_its_line(end):
    with pytest.raises(NotTextError, match="line 3 "):
        decode_text("\ufeffa\r\nb\r\n".encode("utf-16-le") + end)


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("jaas.conf", b'/* \xe9\n*/ KafkaServer { M required a="\\" // \xe9"; };'),
        ("jaas.conf", b"// '\nKafkaServer { M required a='/* \xe9 */'; };"),
        ("seed.toml", b"# \xe9\r\na = '# \xe9'"),
        ("seed.toml", b'a = """\n# \xe9"""'),
        ("seed.toml", b"# \xe9\ncaf\xe9 = 1"),
    ],
)
def test_no_comment_starts_inside_a_string(tmp_path, name, text):
    (tmp_path / name).write_bytes(text)
    with pytest.raises(ERRORS, match="line 2 is not UTF-8"):
        FILES[name][1](tmp_path / name)


@pytest.mark.parametrize(
    ("name", "text", "problem"),
    [
        ("seed.toml", b"[users]\nann = \x93hunter2\x94", "line 2 is not UTF-8 text; save the file as UTF-8$"),
        ("barnabas.toml", b'[explore]\nreport = "C:\\\xdcbung"', "line 2 is not UTF-8"),
        ("jaas.conf", b"A {\nM\xa0required password=hunter2; };", "line 2 is not UTF-8"),
        ("seed.toml", b"# caf\xe9\n[users\n", r"at line 2, column 7\); line 1 is not UTF-8"),
        ("seed.toml", b"\xe9\n" * 1000, r"line 1 is not UTF-8 .*lines: 2, 3, 4, 5, 6, \.\.\.\)$"),
        ("seed.toml", "# café\n[users\n".encode(), r"at line 2, column 7\)$"),
    ],
    ids=range(6),
)
def test_a_syntax_error_names_the_lines_that_are_not_utf_8(tmp_path, name, text, problem):
    (tmp_path / name).write_bytes(text)
    with pytest.raises(ERRORS, match=problem) as caught:
        FILES[name][1](tmp_path / name)
    assert "hunter2" not in str(caught.value)
