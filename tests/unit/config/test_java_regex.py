"""Java's regular expressions: known results, and random patterns compared with the JDK."""

import random
import subprocess

import pytest

from barnabas.config.java_regex import compile_java, syntax_error
from barnabas.operations.registry.formats.json_patterns import Search
from barnabas.operations.registry.limits import Budget
from harness import toolchain

PIECES = r"""
a b A é É - & ^ $ . | * + ? ( ) [ ] [^ && (?i) (?-i) (?iu) (?s) (?m) (?i: (?: (?= (?<!a) (?> {1,2} a-c
\w \W \s \d \h \v \Q \E \z \Z \A \1 \n \x41 \u00e9 \0141 \- \] \p{Lower} \P{Alpha} \p{Lu} \pL
(?<n> \k<n> {2,1} { \R (?d) (?z) \y
""".split()  # noqa: SIM905
TEXTS = ["", *"abAéÉ-&^]1 \n\r\x85", "aa", "ab", "Ab", "a\n", "a\r\n", "a\nb", "a-c"]
ORACLE = """
import java.util.*;
import java.util.regex.*;
class Oracle {
    static String text(String hex) throws Exception {
        return new String(HexFormat.of().parseHex(hex), "UTF-8");
    }
    public static void main(String[] texts) throws Exception {
        for (Scanner in = new Scanner(System.in); in.hasNextLine(); System.out.println()) try {
            Pattern pattern = Pattern.compile(text(in.nextLine()));
            for (String hex : texts) {
                Matcher found = pattern.matcher(text(hex));
                System.out.print(found.find() ? found.start() + "-" + found.end() + " " : "no ");
            }
        } catch (RuntimeException invalid) { System.out.print("invalid"); }
    }
}
"""


def at_random(count):
    rng = random.Random(1)
    for _ in range(count):
        parts = ["".join(rng.choices(PIECES, k=rng.randint(0, 3))) for _ in range(3)]
        yield rng.choice(["{}{}{}", "{}[{}]{}", "{}({}){}", "[{}[{}]{}]"]).format(*parts)


def translated_at_random(count):
    found = {}
    for pattern in at_random(count):
        try:
            found[pattern] = compile_java(pattern)
        except ValueError:
            continue
    return found


@pytest.mark.parametrize(
    ("pattern", "matched", "unmatched"),
    [
        (r"[\w-.]+", "a-b.c", "a/b"),
        (r"[a-z&&[^b]]", "a", "b"),
        (r"[[:alpha:]]", ":", "b"),
        (r"[^a[b]]", "c", "b"),
        (r"a(?i)b|c", "aB", "Ab"),
        (r"((?i)a)b", "Ab", "aB"),
        (r"(?i)é", "é", "É"),
        (r"(?iu)é\w", "Éa", "Éé"),
        (r"a.", "a\t", "a\r"),
        (r"\Qa.\E+\z", "a..", "ab"),
        (r"\v\h", "\n\xa0", "\v\n"),
        (r"\p{Lu}\P{Digit}", "Éa", "éa"),
        (r"(?<n>a)\k<n>\11", "aaa1", "aa\t"),
        (r"(a)*+b?", "aab", "ba"),
    ],
)
def test_patterns_mean_what_they_mean_in_java(pattern, matched, unmatched):
    assert compile_java(pattern).fullmatch(matched)
    assert not compile_java(pattern).fullmatch(unmatched)


@pytest.mark.parametrize(
    "pattern", [r"(?x)a", r"(?U)\w", r"\p{IsGreek}", r"\R", "a{,2}", "(?P<n>a)", "[a", "a)"]
)
def test_a_pattern_without_an_exact_translation_is_refused(pattern):
    with pytest.raises(ValueError):
        compile_java(pattern)


@pytest.mark.extended
def test_random_patterns_compile_or_raise_value_error():
    assert 200 < len(translated_at_random(1000)) < 900


@pytest.mark.extended
def test_the_registrys_search_agrees_with_re():
    rng, search = random.Random(2), Search(Budget("it", 10**9))
    pieces = "a b . ^ $ | ( ( ) ) (?= (?! (?> (?<=a) * + ? *? ++ {2} {0,2}".split()  # noqa: SIM905
    patterns = translated_at_random(300)
    for pattern in ("".join(rng.choices(pieces, k=rng.randint(2, 8))) for _ in range(3000)):
        if syntax_error(pattern) is None:
            patterns[pattern] = compile_java(pattern)
    for pattern, compiled in patterns.items():
        for text in (*TEXTS, "aab", "abab"):
            found = search.finds(pattern, text)
            assert found == bool(compiled.search(text)) or (found is None and "\\" in pattern), (
                pattern,
                text,
            )


@pytest.mark.slow
@pytest.mark.java
@pytest.mark.timeout(600)
def test_random_patterns_match_as_in_java(tmp_path):
    source, patterns = (
        tmp_path / "Oracle.java",
        dict.fromkeys(at_random(20_000)) | translated_at_random(20_000),
    )
    source.write_text(ORACLE)
    lines = subprocess.run(
        [toolchain.java_command(), source, *(text.encode().hex() for text in TEXTS)],
        input="".join(f"{pattern.encode().hex()}\n" for pattern in patterns),
        capture_output=True, text=True, check=True,
    ).stdout.splitlines()  # fmt: skip
    different = []
    for (pattern, compiled), line in zip(patterns.items(), lines, strict=True):
        if (line == "invalid") != bool(syntax_error(pattern)) and (line != "invalid" or "&&" not in pattern):
            different.append(pattern)
        if compiled is None:
            continue
        spans = ["{}-{}".format(*found.span()) if found else "no" for found in map(compiled.search, TEXTS)]
        if spans != line.split():
            different.append(pattern)
    assert not different, " ".join(sorted(different, key=len)[:40])
