"""python.md, from the package's source and the stub of its native module. It imports neither."""

import re
from pathlib import Path

import griffe

from .cli import chaos_flags
from .markdown import Item, section

INTRODUCTION = """# Python reference

The public classes and functions of the package `ottla`. The guides are [Python client](../client/python.md),
[Testing](../testing.md) and [Serializers](../serializers.md).

"""
BASES = ("Kafka", "KafkaError", "ChaosError")
"""The base classes whose members are listed once."""
JSON_CALL = "(**fields)"
Definition = griffe.Object | griffe.Alias


def doc(definition: Definition) -> str:
    """The docstring in Markdown, without doctests."""
    text = definition.docstring.value if definition.docstring else ""
    text = re.sub(r"(?m)^>>> .*(\n.+)*|^\.\. code-block.*", "", text)
    return re.sub(r"(?m)^:(?:param|raises|ivar) (\w+):", r"- `\1`:", text)


def call(name: str, function: griffe.Function, is_method: bool) -> str:
    # A default from a private module means nothing to the reader, so its value is shown.
    signature = re.sub(r"(?<== )_\w+\.[A-Z_]+", lambda it: str(function.package[it[0]].value), function.signature(name=name))
    if is_method and "staticmethod" not in function.labels:
        signature = re.sub(r"\((self|cls)(: \w+)?(, /)?(, )?", "(", signature, count=1)
    return ("async " if "async" in function.labels else "") + signature.removesuffix(" -> None")


def member(name: str, definition: Definition, package: griffe.Module, is_method: bool) -> Item:
    target = definition.final_target if isinstance(definition, griffe.Alias) else definition
    if isinstance(target, griffe.Class):
        return class_item(name, target, package)
    if isinstance(target, griffe.Function):
        return Item(name, call(name, target, is_method), doc(target))
    assert isinstance(target, griffe.Attribute), f"{target.path} is a {target.kind}"
    # `Admin` makes its methods from the functions in `_operations`.
    if operation := re.fullmatch(r"_method\(_operations\.(\w+)(\(.*\))?\)", str(target.value)):
        if operation[2]:
            return Item(name, name + JSON_CALL, "")
        function = package[f"_operations.{operation[1]}"]
        return Item(name, re.sub(r"Running\[(.*)\]$", r"\1", call(name, function, True)).removesuffix(" -> None"), doc(function))
    annotation = f": {target.annotation}" if target.annotation else ""
    is_default = target.value is not None and target.labels & {"class-attribute", "module-attribute"}
    return Item(name, f"{name}{annotation}" + (f" = {target.value}" if is_default else ""), doc(target))


def class_item(name: str, cls: griffe.Class, package: griffe.Module) -> Item:
    members: dict[str, Item] = {}
    signature = ""
    documented = [it for it in cls.mro() if it.name in BASES]
    for base in (cls, *cls.mro()):
        for key, definition in base.members.items():
            if key == "__init__" and isinstance(definition, griffe.Function) and not signature:
                # The user constructs only the classes whose arguments are public.
                signature = "" if re.search(r"_ottla\.|: Base", definition.signature()) else call(name, definition, True)
            elif not key.startswith("_") and key not in members and base not in documented:
                members[key] = member(key, definition, package, True)
    if all(not it.doc for it in members.values()) and "NamedTuple" in map(str, cls.bases):
        return Item(name, f"{name}({', '.join(it.signature for it in members.values())})", doc(cls))
    listed = [it for it in members.values() if it.signature != it.name + JSON_CALL]
    if json_calls := [it.name for it in members.values() if it not in listed]:
        listed.append(Item(JSON_CALL, ", ".join(json_calls), "These methods take keywords with plain JSON values, and return plain JSON values."))
    inherited = "".join(f"\n\nIt also has the members of [{it.name}](#{it.name.lower()})." for it in documented)
    return Item(name, signature or ("" if members else f"class {name}"), doc(cls) + inherited, tuple(listed))


def without_flags(chaos: Item, flags: set[str]) -> Item:
    """Leaves out the parameters that the command reference describes."""
    kept = re.sub(rf"(?m)^- `({'|'.join(sorted(flags))})`:.*\n(?: .*\n)*", "", chaos.doc)
    return chaos._replace(doc=kept + "\n\nThe other parameters are [the command's flags](cli.md#ottla-chaos).")


def differences(name: str, asynchronous: Item, blocking: Item) -> Item:
    """Reduces a class for asyncio to what the blocking class does not already document."""
    known = {it.name: it for it in blocking.members}
    same = [it for it in asynchronous.members if it.name in known and it.signature.removeprefix("async ") == known[it.name].signature]
    awaited = ", ".join(f"`{it.name}`" for it in same if it.signature.startswith("async "))
    own = tuple(it for it in asynchronous.members if it not in same)
    note = f"\n\nThese methods are coroutines with the same arguments: {awaited}." if awaited else ""
    return Item(name, "" if own else name, asynchronous.doc + note, own)


def page(root: Path) -> str:
    package = griffe.load("ottla", search_paths=[root / "python"], allow_inspection=False)
    assert isinstance(package, griffe.Module)

    def items(module: griffe.Module, exported: list[str]) -> list[Item]:
        return [member(name, module[name], package, False) for name in exported]

    def defined_in(module: griffe.Module) -> list[str]:
        return [name for name, it in module.members.items() if not it.is_alias and not name.startswith("_")]

    exports = [str(name) for name in package.exports or ()]
    main = {it.name: it for it in items(package, exports)}
    main["chaos"] = without_flags(main["chaos"], chaos_flags(root))
    aio = package["aio"]
    result = INTRODUCTION + section("ottla", list(main.values()))
    result += section("ottla.aio", [differences(f"aio.{it.name}", it, main[it.name]) for it in items(aio, aio.exports)], doc(aio))
    kafka, waits = items(package["kafka"], ["Kafka", "AsyncWaits"])
    result += section("ottla.kafka", [kafka, differences(waits.name, waits, kafka)])
    for module in (package["values"], package["admin_values"]):
        result += section(module.path, items(module, [name for name in defined_in(module) if name not in exports]), doc(module))
    return result
