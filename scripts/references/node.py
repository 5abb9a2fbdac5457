"""node.md, from the package's type declarations."""

import re
from pathlib import Path

import tree_sitter_typescript
from tree_sitter import Node

from .cli import chaos_flags
from .markdown import Item, names, section
from .syntax import comment, parse, text

INTRODUCTION = """# Node reference

The exports of the package `ottla`. The guides are [Node client](../client/node.md), [Testing](../testing.md) and
[Serializers](../serializers.md). `useKafka` comes from `ottla/jest`, `ottla/vitest` or `ottla/node-test`.

"""
TITLES = {"client/producer": "Producer", "client/consumer": "Consumer", "client/share-consumer": "Share consumer",
          "client/admin": "Admin", "client/options": "Client options", "client/schemas": "Schemas",
          "index": "Embedded broker and errors", "use-kafka": "Test runners", "chaos": "Chaos tests"}


def exported(statement: Node, declaration: Node) -> Item:
    name, body = text(declaration.child_by_field_name("name")), declaration.child_by_field_name("body")
    if body is None:
        return Item(name, text(declaration), comment(statement))
    members = [it for it in body.named_children if it.type != "comment" and not text(it).startswith("private ")]
    signature = text(declaration, body)
    # The heading has the name.
    return Item(name, "" if signature == f"interface {name}" else signature, comment(statement),
                tuple(Item(text(it.child_by_field_name("name")), text(it), comment(it)) for it in members))


def without_shared_arguments(item: Item) -> Item:
    """States once the arguments that all operations of `Admin` share."""
    def shorten(member: Item) -> Item:
        signature = re.sub(r",\s*options\?: SignalOptions,?\s*\)", ")", member.signature)
        return member._replace(signature=re.sub(r"request\?: Record<string, never>", "", signature))

    note = "Each operation also takes `options?: SignalOptions` as its second argument. If the operation has no request, pass `{}` first."
    return item._replace(doc=f"{item.doc}\n\n{note}", members=tuple(map(shorten, item.members)))


def without_flags(options: Item, flags: set[str]) -> Item:
    """Only names the options that the command reference describes."""
    same = [it for it in options.members if re.sub("[A-Z]", r"_\g<0>", it.name).lower() in flags]
    note = (f"These options are [the command's flags](cli.md#ottla-chaos): {names(same)}. "
            "A duration is a number of milliseconds, and several values are an array.")
    return options._replace(doc=f"{options.doc}\n\n{note}", members=tuple(it for it in options.members if it not in same))


def reduced(item: Item, root: Path) -> Item:
    if item.name == "Admin":
        return without_shared_arguments(item)
    if item.name == "ChaosOptions":
        return without_flags(item, chaos_flags(root))
    return item


def page(root: Path) -> str:
    package = root / "node"
    others = {str(path.relative_to(package)).removesuffix(".d.ts") for path in package.glob("client/*.d.ts")} - set(TITLES)
    result = INTRODUCTION
    for file in (*TITLES, *sorted(others)):
        statements = parse(tree_sitter_typescript.language_typescript(), package / f"{file}.d.ts").named_children
        items = [exported(it, declaration) for it in statements if (declaration := it.child_by_field_name("declaration"))]
        result += section(TITLES.get(file, file), [reduced(it, root) for it in items])
    return result
