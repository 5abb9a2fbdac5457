"""c.md, an index of the C and C++ headers. Their comments document each declaration, so the page does not repeat them."""

import re
from collections.abc import Iterator
from pathlib import Path

import tree_sitter_cpp
from tree_sitter import Node

from .markdown import Item, blocks, names, section
from .syntax import comment, parse, text

INTRODUCTION = """# C and C++ reference

This page has the rules for all calls, and lists the types and their functions. The headers
[`ottla.h`](../../include/ottla.h) and [`ottla.hpp`](../../include/ottla.hpp) document each function, argument and field.
The guides are [C and C++ client](../client/c.md) and [Testing](../testing.md).

"""
RECORDS = ("class_specifier", "struct_specifier", "enum_specifier")


def header(path: Path) -> tuple[str, list[Node]]:
    """The opening comment of a header, and the nodes inside its include guard."""
    source = path.read_text(encoding="utf-8")
    opening = re.sub(r"(?m)^// ?|This file is generated.*", "", source[:source.index("#ifndef")])
    # The grammar cannot match the braces of `extern "C"` across conditionals, and rejects `{}` as a default argument.
    root = parse(tree_sitter_cpp.language(), path, (r"(?s)#ifdef __cplusplus.*?#endif[^\n]*", ""), (r"= \{\}", "= 0"))
    return opening, next(it for it in root.named_children if it.type == "preproc_ifdef").named_children


def declaration(node: Node) -> Item:
    """A function or a field without its implementation, or a type with its public methods."""
    inner = node.named_children[-1] if node.type == "template_declaration" else node
    record = inner if inner.type in RECORDS else inner.child_by_field_name("type")
    if record and record.type in RECORDS and (body := record.child_by_field_name("body")):
        name = text(record.child_by_field_name("name"))
        members = map(declaration, public_members(body, record.type != "class_specifier"))
        methods = (it for it in members if f"{it.name}(" in it.signature and "operator" not in it.signature and it.name != name)
        return Item(name, record.type, comment(node), tuple(methods))
    end = next((it for it in inner.children if it.type in ("field_initializer_list", "compound_statement")), None)
    signature = text(node, end)
    # The name of a callback type is in parentheses. Any other name precedes the arguments or the value.
    named = re.search(r"\(\*(\w+)\)\(", signature) or re.search(r"(\w+)(\(| =|$)", signature)
    return Item(named[1] if named else "", signature, comment(node))


def public_members(body: Node, is_public: bool) -> Iterator[Node]:
    for member in body.named_children:
        if member.type == "access_specifier":
            is_public = text(member) == "public"
        elif is_public and member.type not in ("comment", "friend_declaration", "using_declaration"):
            yield member


def with_functions(types: list[Item], functions: list[Item]) -> list[Item]:
    """Lists each function under the type that its name starts with, or else under the type of its first pointer argument."""
    prefixes = {re.sub(r"(?<=.)([A-Z])", r"_\1", it.name).lower() + "_": it.name for it in types if it.signature != "enum_specifier"}
    owned: dict[str, list[Item]] = {it.name: [] for it in types}
    others: list[Item] = []
    for function in functions:
        argument = re.search(r"\(.*?(Ottla\w+) \*", function.signature, re.S)
        prefix = max(filter(function.name.startswith, prefixes), key=len, default="")
        is_broker = "OttlaBroker " in function.signature
        owner = "OttlaBroker" if is_broker else prefixes.get(prefix) or (argument and argument[1])
        (owned[owner] if owner else others).append(function)
    return others + [it._replace(members=tuple(owned[it.name])) for it in sorted(types)]


def index(title: str, opening: str, items: list[Item]) -> str:
    """Gives each type with functions a heading, and only names the other declarations."""
    parts = [f"Besides the types below, the header declares {names(it for it in items if not it.members)}."]
    for item in items:
        if item.members:
            parts += [f"### {item.name}", *blocks(item.doc)[:1], names(item.members)]
    return section(title, [], opening) + "\n\n".join(parts) + "\n\n"


def page(root: Path) -> str:
    opening, nodes = header(root / "include" / "ottla.h")
    macros = [it for it in nodes if it.type == "preproc_def" and it.child_by_field_name("value")]
    constants = [Item(text(it.child_by_field_name("name")), "", "") for it in macros]
    types = [declaration(it) for it in nodes if it.type == "type_definition"]
    functions = [declaration(it) for it in nodes if it.type == "declaration"]
    result = INTRODUCTION + index("ottla.h", opening, constants + with_functions(types, functions))

    opening, nodes = header(root / "include" / "ottla.hpp")
    body = next(it for it in nodes if it.type == "namespace_definition").named_children[-1]
    items = [declaration(it) for it in body.named_children if it.type not in ("comment", "namespace_definition")]
    # Forward declarations, and methods that are defined outside their class.
    items = [it for it in items if not re.match(r"(class|struct) \w+$|[^(=]*\w::\w+\(", it.signature)]
    return result + index("ottla.hpp", opening, [it._replace(name=f"ottla::{it.name}") for it in items])
