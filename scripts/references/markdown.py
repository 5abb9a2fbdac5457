"""Declarations of any language, and their Markdown."""

import re
import textwrap
from collections.abc import Iterable
from typing import NamedTuple


class Item(NamedTuple):
    """A declaration. `doc` is Markdown, apart from the characters that `prose` escapes."""

    name: str
    signature: str
    doc: str
    members: tuple[Item, ...] = ()


def code(text: str) -> str:
    """A code span on one line."""
    text = re.sub(r"(?<=[(\[]) |,? (?=[)\]])", "", " ".join(text.split()))
    return f"`` {text} ``" if "`" in text else f"`{text}`"


def prose(text: str) -> str:
    """Puts text on one line, and escapes what would be HTML or emphasis outside its code spans."""
    parts = " ".join(text.replace("``", "`").split()).split("`")
    return "`".join(part if at % 2 else re.sub(r"[<*]", r"\\\g<0>", part) for at, part in enumerate(parts))


def blocks(doc: str) -> list[str]:
    """The paragraphs, lists and code blocks of a comment."""
    found = []
    for block in re.findall(r"```.*?```|[^\n]+(?:\n[^\n]+)*", doc, re.S):
        if block.startswith("```"):
            found.append(block)
        elif block.startswith("    "):
            found.append(f"```\n{textwrap.dedent(block)}\n```")
        else:
            text, *entries = re.split(r"(?m)^- ", block)
            found.append("\n".join(filter(None, [prose(text), *(f"- {prose(entry)}" for entry in entries)])))
    return found


def names(items: Iterable[Item]) -> str:
    """Overloads appear once."""
    return ", ".join(dict.fromkeys(code(it.name) for it in items))


def entry(item: Item) -> str:
    """An entry of a list."""
    doc = blocks(item.doc)
    first = f": {doc.pop(0)}" if doc and not doc[0].startswith(("- ", "```")) else ""
    return "\n".join([f"- {code(item.signature)}{first}", *(textwrap.indent(block, "  ") for block in doc)])


def section(title: str, items: list[Item], doc: str = "") -> str:
    """Lists the simple items, and gives each item with members a heading."""
    parts = [f"## {title}", *blocks(doc), "\n".join(entry(item) for item in items if not item.members)]
    for item in items:
        if item.members:
            parts += [f"### {item.name}", item.signature and code(item.signature), *blocks(item.doc), "\n".join(map(entry, item.members))]
    return "\n\n".join(filter(None, parts)) + "\n\n"
