"""Joins rustdoc's JSON of several crates into that of the one crate which users import.

cargo-semver-checks does not follow a `pub use` into another crate, and most of the crate `ottla`
consists of those. Checking each crate alone would report internal items and moved ones instead.
"""

from typing import Any, NamedTuple

Json = dict[str, Any]

# The fields with the ids of an item's parts. The field `id` only mentions an item, except in a `pub use`.
PARTS = frozenset({"items", "impls", "variants", "fields", "tuple", "implementations"})


class Item(NamedTuple):
    crate: str
    id: str


def join(crates: dict[str, Json], name: str) -> Json:
    """Returns the crate `name`, as if it defined all that it exports from `crates`."""
    return _Joiner(crates).join(name)


class _Joiner:
    def __init__(self, crates: dict[str, Json]) -> None:
        self.crates = crates
        self.definitions = {(entry["kind"], *entry["path"]): Item(name, key)
                            for name, crate in crates.items() for key, entry in crate["paths"].items() if entry["crate_id"] == 0}
        self.ids: dict[Item, int] = {}
        self.pending: list[Item] = []
        self.paths: Json = {}
        self.external: dict[str, Json] = {}

    def join(self, name: str) -> Json:
        root = self.include(Item(name, str(self.crates[name]["root"])))
        index: Json = {}
        while self.pending:
            item = self.pending.pop()
            key = str(self.ids[item])
            found = self.crates[item.crate]["index"].get(item.id)
            if found and key not in index:
                index[key] = {**found, "id": self.ids[item], "crate_id": 0, "links": {}, "inner": self.renumber(item.crate, found["inner"])}
        external = {str(number): crate for number, crate in enumerate(self.external.values(), 1)}
        return {**self.crates[name], "root": root, "index": index, "paths": self.paths, "external_crates": external}

    def renumber(self, crate: str, value: Any, field: str = "", parent: str = "") -> Any:
        if isinstance(value, dict):
            return {key: self.renumber(crate, it, key, field) for key, it in value.items()}
        if isinstance(value, list):
            return [self.renumber(crate, it, field, parent) for it in value]
        if not isinstance(value, int) or not (field == "id" or field in PARTS):
            return value
        item = self.definition(Item(crate, str(value)))
        return self.include(item) if field in PARTS or parent in ("use", "trait") else self.mention(item)

    def definition(self, item: Item) -> Item:
        entry = self.crates[item.crate]["paths"].get(item.id)
        if not entry or entry["crate_id"] == 0:
            return item
        return self.definitions.get((entry["kind"], *entry["path"]), item)

    def include(self, item: Item) -> int:
        entry = self.crates[item.crate]["paths"].get(item.id)
        if not entry or entry["crate_id"] == 0:
            self.pending.append(item)
        else:
            assert entry["path"][0] not in self.crates, f"cannot find the definition of {'::'.join(entry['path'])}"
        return self.mention(item)

    def mention(self, item: Item) -> int:
        number = self.ids.setdefault(item, len(self.ids))
        if entry := self.crates[item.crate]["paths"].get(item.id):
            self.paths[str(number)] = {**entry, "crate_id": self.crate_id(item.crate, entry["crate_id"])}
        return number

    def crate_id(self, crate: str, number: int) -> int:
        if number == 0:
            return 0
        external = self.crates[crate]["external_crates"][str(number)]
        self.external.setdefault(external["name"], external)
        return list(self.external).index(external["name"]) + 1
