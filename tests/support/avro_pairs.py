"""Generates Avro schemas, and evolves them as people do, correctly or not."""

import copy
import json
import random
from collections.abc import Callable, Iterator
from typing import Any

PRIMITIVES: dict[str, Any] = {"null": None, "boolean": True, "int": 7, "long": -2**40, "float": 1.5, "double": 1e-7, "bytes": "az", "string": "é\t\x1f"}
ANNOTATED = [
    {"type": "int", "logicalType": "date"}, {"type": "int", "logicalType": "time-millis"}, {"type": "long", "logicalType": "timestamp-micros"},
    {"type": "long", "logicalType": "local-timestamp-nanos"}, {"type": "bytes", "scale": 2, "precision": 20, "logicalType": "decimal"},
    {"type": "string", "avro.java.string": "String"}, {"type": "string", "logicalType": "date"}, {"type": "long", "logicalType": "own"}, {"type": "double"},
]
PROMOTIONS = {"int": "long", "long": "double", "float": "double", "string": "bytes", "bytes": "string"}


def record(*fields: str, more: str = "") -> str:
    return f'{{"type":"record","name":"R"{more},"fields":[{",".join(fields)}]}}'


def field(kind: str, more: str = "", name: str = "a") -> str:
    return f'{{"name":"{name}","type":{kind}{more}}}'


FIXED = '{"type":"fixed","name":"F","size":1}'
# Corner cases of the syntax, valid and invalid
ODD_SCHEMAS = [
    '{"type":"string"}', '{"type":"string","doc":"dropped","name":"too"}', '/* a */ // b\n "int"', '{"type":"int","type":"long","x":1,"y":2,"x":3}',
    "[]", '["int"]', '["int","int"]', '[["int"]]', '["int",{"type":"int","logicalType":"date"}]', '"int" "int"', "null", "5", "", '"Missing"', "{}",
    '{"type":{"type":"int"}}', '{"type":["int"]}', '{"type":"array"}', '{"type":"map","values":"int","default":{},"items":"dropped"}',
    '{"type":"int","logicalType":5}', '{"type":"bytes","logicalType":"decimal"}', '{"type":"bytes","logicalType":"decimal","precision":1,"scale":2}',
    '{"type":"int","x":[1e7,9999999.0,0.001,0.0009,1.50,-0.0,1E+300,5e-300,123456789.125,0.1234567890123456789,"\\u0001\\u001b\\u007f/\\/// /*"]}',
    '{"type":"fixed","name":"F","size":0}', '{"type":"fixed","name":"F","size":-1}', '{"type":"fixed","name":"F","size":"1"}',
    '{"type":"fixed","name":"int","size":1}', '{"type":"fixed","name":"a.b.F","namespace":"c","size":1,"aliases":["G","a.b.G","c.G"]}',
    '{"type":"fixed","name":"1F","size":1}', '{"type":"fixed","name":"F-1","size":1}', '{"type":"fixed","name":"","size":1}',
    '{"type":"fixed","name":".F","size":1}', '{"type":"fixed","name":"F","namespace":"a..b","size":1}', '{"type":"fixed","name":"F","namespace":null,"doc":5,"size":1}',
    '{"type":"enum","name":"Größe","symbols":["É","È","名"]}', '{"type":"enum","name":"E","symbols":[]}', '{"type":"enum","name":"E","symbols":["A","A"]}',
    '{"type":"enum","name":"E","symbols":["A B"]}', '{"type":"enum","name":"E","symbols":["A"],"default":"B"}', '{"type":"enum","name":"E","symbols":["A"],"default":null}',
    '{"type":"error","name":"Failure","fields":[]}', '{"type":"record","name":"R"}', record(field('"int"'), field('"int"')), record(field('"int"', name="a.b")),
    record(field('"int"', ',"order":"DESCENDING","aliases":["x y","x y"],"logicalType":"date"')), record(field('"int"', ',"order":"up"')),
    record(field('"double"', ',"default":"NaN"'), field('"float"', ',"default":"1.50"', "b")), record(field('["null","int"]', ',"default":1')),
    record(field('"F"'), field(FIXED, name="b")), record(field(FIXED), field(FIXED, name="b")), record(field(FIXED), field(FIXED.replace("1", "2"), name="b")),
    record(field('["null",{"type":"R","x":1}]', ',"default":null')), record(field(record())), record(field('{"type":"array","items":"R"}', ',"default":[]')),
    record(field(FIXED.replace("}", ',"namespace":""}')), field('"F"', name="b"), more=',"namespace":"n"'),
    record(field(FIXED.replace('"F"', '"map"')), field('"map"', name="b"), more=',"namespace":"n"'),
    record(field(f"[{FIXED},{FIXED.replace('F', 'other.F')}]"), field('["other.F","F"]', name="b"), more=',"namespace":"n"'),
]


def label(kind: Any) -> str:
    return kind if isinstance(kind, str) else kind.get("name", kind["type"])


class Generator:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.count = 0
        self.defined: list[str] = []

    def sometimes(self, probability: float) -> bool:
        return self.random.random() < probability

    def name(self, prefix: str) -> str:
        self.count += 1
        return f"{prefix}{self.count}"

    def shuffled(self, definition: dict[str, Any]) -> dict[str, Any]:
        for key, value in (("doc", "a \"doc\""), ("z", {"b": 1, "a": [2.0]}), ("connect.version", 1)):
            if self.sometimes(0.07):
                definition[key] = value
        return dict(self.random.sample(list(definition.items()), len(definition)))

    def named(self, kind: str, depth: int) -> dict[str, Any]:
        name = self.random.choice(["shop.", "shop.", "other."]) + self.name(kind[0].upper())
        definition: dict[str, Any] = {"type": kind, "name": name}
        self.defined.append(name)
        if kind == "record":
            definition["fields"] = [self.field(depth - 1) for _ in range(self.random.randint(1, 3))]
        elif kind == "enum":
            definition |= {"symbols": ["A", *self.random.sample("BCD", 2)]} | ({"default": "A"} if self.sometimes(0.3) else {})
        else:
            definition["size"] = self.random.choice([2, 4])
        return self.shuffled(definition)

    def type(self, depth: int, in_union: bool = False) -> Any:
        choice = self.random.choice(["primitive"] * 4 + ["annotated", "enum", "fixed"] + ["record", "record", "array", "map", "union", "union", "again"] * (depth > 0))
        if choice in ("record", "enum", "fixed"):
            return self.named(choice, depth)
        if choice in ("array", "map"):
            return self.shuffled({"type": choice, "items" if choice == "array" else "values": self.type(depth - 1)})
        if choice == "union" and not in_union:
            branches = ["null"] * self.sometimes(0.7) + [self.type(depth - 1, True) for _ in range(self.random.randint(1, 3))]
            return list({label(it): it for it in branches}.values())
        if choice == "again" and self.defined and not in_union:
            return ["null", self.random.choice(self.defined)]
        return dict(self.random.choice(ANNOTATED)) if choice == "annotated" else self.random.choice(list(PRIMITIVES))

    def default(self, kind: Any) -> Any:
        if isinstance(kind, list):
            return self.default(kind[0])
        keyword = kind if isinstance(kind, str) else kind["type"]
        if keyword == "record":
            return {it["name"]: self.default(it["type"]) for it in kind["fields"]}
        return {**PRIMITIVES, "enum": "A", "fixed": "\xff\x00", "array": [], "map": {}}.get(keyword)

    def field(self, depth: int) -> dict[str, Any]:
        kind = self.type(depth)
        return self.shuffled({"name": self.name("f"), "type": kind} | ({"default": self.default(kind)} if self.sometimes(0.5) else {}))

    def slots(self, holder: Any, key: Any) -> Iterator[tuple[Any, Any]]:
        """Every position of a type, as its container and its key."""
        yield holder, key
        kind = holder[key]
        if isinstance(kind, list):
            children: list[tuple[Any, Any]] = [(kind, index) for index in range(len(kind))]
        elif isinstance(kind, dict):
            children = [(it, "type") for it in kind.get("fields", [])] + [(kind, it) for it in ("items", "values") if it in kind]
        else:
            children = []
        for child in children:
            yield from self.slots(*child)

    def rename(self, definition: dict[str, Any], name: str) -> None:
        if self.sometimes(0.6):
            definition["aliases"] = [definition["name"]]
        definition["name"] = name

    def borrow_name(self, fields: list[dict[str, Any]]) -> None:
        """Gives a field the name of another as its alias. Java throws an exception if it is the field's own name."""
        if len(fields) > 1:
            first, second = self.random.sample(fields, 2)
            first["aliases"] = [second["name"]]

    def changes(self, kind: Any) -> list[Callable[[], Any]]:
        """The changes that keep a type's kind."""
        pick = self.random.choice
        if isinstance(kind, list):
            return [lambda: kind.append(self.type(1, True)), lambda: len(kind) > 1 and kind.pop(), lambda: kind.insert(1, kind.pop())]
        if "name" not in kind:
            return [lambda: kind.pop("logicalType", None)]
        found: list[Callable[[], Any]] = [lambda: self.rename(kind, self.name("shop.N")), lambda: self.rename(kind, "moved." + kind["name"].split(".")[1])]
        if fields := kind.get("fields"):
            found += [lambda: fields.append(self.field(1))] * 3
            found += [lambda: fields.remove(pick(fields)), fields.reverse, lambda: self.rename(pick(fields), self.name("f")),
                      lambda: pick(fields).pop("default", None), lambda: self.borrow_name(fields)]
        if symbols := kind.get("symbols"):
            found += [lambda: symbols.append(self.name("S")), lambda: symbols[-1] != "A" and symbols.pop(), symbols.reverse, lambda: kind.update(default="A")]
        return found + [lambda: kind.update(size=3)] * ("size" in kind)

    def mutate(self, root: dict[str, Any]) -> None:
        holder, key = self.random.choice(list(self.slots(root, "type")))
        kind = holder[key]
        if not isinstance(kind, str) and self.sometimes(0.8):
            self.random.choice(self.changes(kind))()
        elif self.sometimes(0.3):
            holder[key] = self.type(1, isinstance(holder, list))
        elif isinstance(kind, str) and kind in PROMOTIONS and self.sometimes(0.6):
            holder[key] = PROMOTIONS[kind]
        elif isinstance(kind, list):
            holder[key] = kind[0]
        elif not isinstance(holder, list) and kind != "null":
            holder[key] = ["null", kind]
        for holder, key in self.slots(root, "type"):
            if key == "type" and "default" in holder:
                holder["default"] = self.default(holder["type"])

    def pair(self, depth: int) -> dict[str, str]:
        old = {"type": self.named("record", depth) if self.sometimes(0.9) else self.type(depth)}
        new = copy.deepcopy(old)
        for _ in range(self.random.randint(1, 3)):
            self.mutate(new)
        reader, writer = (json.dumps(it["type"], separators=(",", ":")) for it in self.random.sample([old, new], 2))
        return {"reader": reader, "writer": writer}


def cases(count: int, depth: int) -> list[dict[str, str]]:
    return [{"reader": it} for it in ODD_SCHEMAS] + [Generator(seed).pair(depth) for seed in range(count)]
