"""cli.md, from the help texts that clap prints. The programs do not export their clap definitions.

A help text stands alone, so it repeats flags and the summaries of subcommands. The page describes each once.
"""

import re
import subprocess
import textwrap
from collections.abc import Iterator
from pathlib import Path

from .markdown import code, prose

INTRODUCTION = """# Command reference

The commands and flags of `ottla`. `ottla COMMAND --help` prints the same text with more examples. The guides are
[The command line](../cli.md), [Records](../records.md), [SQL](../sql/README.md) and [Iceberg tables](../iceberg.md).
`sql` and `iceberg` run the separate program `ottla-sql`.

"""
SQL_HEADING = "## ottla sql\n"
CONNECTION = "Connection and output:"
# A flag, an argument or a command. Its description follows on the same line or on the next.
ROW = re.compile(r"^ {2,6}(\S+(?: \S+)*)(?: {2,}|\n {10}|$)(.*)\n?", re.M)
Row = tuple[str, str]
"""A flag or an argument, and its description."""
Command = tuple[str, list[str]]
"""The words of a command, and the paragraphs of its help text."""
CONFIRMATION = [("-y, --yes", "Do not ask for confirmation"), ("--dry-run", "Show the change without making it")]


def rows(paragraph: str) -> list[Row]:
    """The rows under a heading such as `Options:`, or nothing for any other paragraph."""
    heading, _, body = paragraph.partition("\n")
    if not heading.endswith(":") or heading.startswith("Example") or ROW.sub("", body):
        return []
    return ROW.findall(body)


def subcommands(paragraph: str, is_root: bool) -> list[str]:
    # The root command groups its subcommands under several headings.
    if not is_root and not paragraph.startswith("Commands:"):
        return []
    return [name for name, _ in rows(paragraph) if re.fullmatch(r"[a-z][a-z-]*", name) and name != "help"]


def paragraphs_of(shown: str) -> list[str]:
    """Splits a help text at its headings and its prose. A long help text also has empty lines between its flags."""
    def on_one_line(values: re.Match[str]) -> str:
        described = re.findall(r"- (\S+): +(.*)", values[1])
        return f" [possible values: {', '.join(f'{name} ({text[0].lower()}{text[1:]})' for name, text in described)}]"

    shown = re.sub(r"(?m) +$", "", shown.strip())
    shown = re.sub(r"\n\n {10}Possible values:((?:\n {10}- .*)+)", on_one_line, shown)
    return re.sub(r"\n\n(?= )", "\n", shown).split("\n\n")


def commands(program: str, name: str, *words: str) -> Iterator[Command]:
    # Without an environment, no variable's value appears in the text.
    shown = subprocess.run([program, *words, "--help"], env={}, stdout=subprocess.PIPE, encoding="utf-8", check=True).stdout
    paragraphs = paragraphs_of(shown)
    yield " ".join((name, *words)), paragraphs
    for paragraph in paragraphs:
        for word in subcommands(paragraph, name == "ottla" and not words):
            if (name, *words, word) not in (("ottla", "sql"), ("ottla", "iceberg")):
                yield from commands(program, name, *words, word)


def link(text: str, command: str) -> str:
    return f"[`{text}`](#{command.replace(' ', '-')})"


def table(heading: str, listed: list[Row]) -> str:
    lines = ["| " + " | ".join(it.replace("|", "\\|") for it in (code(left), prose(right))) + " |" for left, right in listed]
    return "\n".join([f"| {heading} | |", "|---|---|", *lines]) if lines else ""


def long_name(row: Row) -> str:
    """The flag without its short form and its value."""
    return code(re.sub(r"^-\w, ", "", row[0]).split()[0])


def is_obvious(row: Row) -> bool:
    """Whether the usage line tells as much, as for `<TOPIC>...` and "The topics"."""
    argument = re.fullmatch(r"[<\[](\w+?)S?[>\]](\.\.\.)?", row[0])
    return row[0] == "-h, --help" or bool(argument and re.fullmatch(rf"The {argument[1].lower()}s?", row[1]))


def shared_rows(own: list[Row], described: dict[Row, str]) -> dict[str, list[Row]]:
    """The flags to replace with a link, by the command that describes them. A brief description is easier to read than a link."""
    found: dict[str, list[Row]] = {}
    for row in own:
        if row in described:
            found.setdefault(described[row], []).append(row)
    return {command: listed for command, listed in found.items() if sum(len(text.split()) for _, text in listed) > 12}


def section(command: Command, described: dict[Row, str]) -> str:
    """`described` has the first command that has shown each flag, and grows."""
    name, (about, *paragraphs) = command
    paragraphs = [it for it in paragraphs if not it.startswith((CONNECTION, "Commands:"))]
    own = [row for paragraph in paragraphs for row in rows(paragraph) if row[0].startswith("-") and not is_obvious(row)]
    confirmation = [row for row in own if row in CONFIRMATION]
    shared = shared_rows([row for row in own if row not in confirmation], described)
    linked = [row for listed in shared.values() for row in listed]
    parts = [f"{'#' * min(max(len(name.split()), 2), 4)} {name}", prose(about) + "."]
    for paragraph in paragraphs:
        heading, _, body = paragraph.partition("\n")
        listed = rows(paragraph)
        if paragraph.startswith("Usage: "):
            usage = paragraph.removeprefix("Usage: ")
            if not re.fullmatch(rf"{name}( \[OPTIONS])?( <COMMAND>)?", usage):
                parts.append("  \n".join(map(code, usage.splitlines())))
        elif listed and not any(text for _, text in listed):
            parts.append("\n".join([prose(heading), "", *(prose(step) for step, _ in listed)]))
        elif listed:
            parts.append(table(heading.removesuffix(":"), [row for row in listed if not is_obvious(row) and row not in confirmation + linked]))
        elif heading.startswith("Example"):
            # A few examples without a comment only restate the usage line and the flags.
            if len(body.splitlines()) > 3 or "  # " in body:
                parts.append(f"```\n{textwrap.dedent(body)}\n```")
        else:
            parts.append(f"```\n{paragraph}\n```" if "  " in paragraph else prose(paragraph))
    more = [f"{', '.join(map(long_name, listed))} as in {link(other, other)}" for other, listed in shared.items()]
    if confirmation:
        more.append(f"[{', '.join(map(long_name, confirmation))}](#confirmation)")
    if more:
        parts.append(f"Shared flags: {'; '.join(more)}.")
    for row in own:
        if row not in confirmation:
            described.setdefault(row, name)
    return "\n\n".join(filter(None, parts)) + "\n\n"


def sections(found: list[Command]) -> str:
    described: dict[Row, str] = {}
    return "".join(section(command, described) for command in found)


def overview(root: Command, others: list[Command]) -> str:
    """The index of the commands, and the flags that most of them share."""
    groups = [(it.partition(":")[0], subcommands(it, True)) for it in root[1]]
    index = [f"- {heading}: {', '.join(link(word, f'ottla {word}') for word in words)}" for heading, words in groups if words]
    flags = [row for it in root[1] if it.startswith("Options:") for row in rows(it) if not is_obvious(row)]
    connection = next(it for _, paragraphs in others for it in paragraphs if it.startswith(CONNECTION))
    unconnected = [name for name, paragraphs in others if connection not in paragraphs]
    local = [code(name.removeprefix("ottla ")) for name in unconnected if name.rpartition(" ")[0] not in unconnected]
    parts = ["\n".join(index), table("Options of `ottla` itself", flags),
             "## Connection and output", f"All commands take these flags, except {', '.join(local)}.", table("Options", rows(connection)),
             "## Confirmation", "Each command that takes these flags links here.", table("Options", CONFIRMATION)]
    return "\n\n".join(parts) + "\n\n"


def page(ottla: str, ottla_sql: str | None, old: str) -> str:
    """`ottla-sql` takes long to build. Without it, its part of the old page stays, so that part links to no other command."""
    (root, *others) = commands(ottla, "ottla")
    result = INTRODUCTION + overview(root, others) + sections(others)
    if ottla_sql:
        return result + sections([*commands(ottla_sql, "ottla sql"), *commands(ottla_sql, "ottla", "iceberg")])
    if SQL_HEADING not in old:
        raise SystemExit("cli.md has no part about `ottla sql`: set OTTLA_SQL_BIN to the path of the ottla-sql program")
    return result + old[old.index(SQL_HEADING):]


def chaos_flags(root: Path) -> set[str]:
    """The flags of `ottla chaos` in snake case, which the packages take as options. Their `check` is not `--check`."""
    text = (root / "docs" / "reference" / "cli.md").read_text(encoding="utf-8")
    chaos = text.partition("## ottla chaos\n")[2].partition("\n## ")[0]
    return {flag.replace("-", "_") for flag in re.findall(r"(?m)^\| `--([a-z-]+)", chaos)} - {"check"}
