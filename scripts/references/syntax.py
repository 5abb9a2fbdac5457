"""Source text and comments of tree-sitter's nodes."""

import re
from pathlib import Path

from tree_sitter import Language, Node, Parser


def parse(grammar: object, path: Path, *replacements: tuple[str, str]) -> Node:
    """Parses a file, after replacing the matches of each pattern."""
    source = path.read_text(encoding="utf-8")
    for pattern, replacement in replacements:
        source = re.sub(pattern, replacement, source)
    root = Parser(Language(grammar)).parse(source.encode()).root_node
    if root.has_error:
        while broken := [child for child in root.children if child.has_error]:
            root = broken[0]
        raise SystemExit(f"tree-sitter cannot parse {path}:{root.start_point.row + 1}")
    return root


def text(node: Node | None, before: Node | None = None) -> str:
    """The source of a node, or of its part before a descendant, without doc comments and the final semicolon."""
    if node is None or node.text is None:
        return ""
    source = node.text[:before.start_byte - node.start_byte if before else None].decode()
    return re.sub(r"/\*\*.*?\*/", "", source, flags=re.S).strip().rstrip(";")


def comment(node: Node) -> str:
    """The comments directly above a node, without their markers and without directives for the linter."""
    lines: list[str] = []
    while (above := node.prev_named_sibling) and above.type == "comment" and above.end_point.row + 1 >= node.start_point.row:
        source = (above.text or b"").decode()
        if not source.startswith("// biome-ignore"):
            lines[:0] = source.splitlines()
        node = above
    return "\n".join(re.sub(r"^\s*(//|/\*\*|\*(?!/)) ?|\s*\*/$", "", line) for line in lines).strip()
