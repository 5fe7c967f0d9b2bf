"""Turns rustdoc's JSON into a listing of a crate's public API, one fact per line.

Every importable path is listed, re-exports included. Types in signatures appear without their
module, so moving an item behind a re-export changes no line. A renamed type appears under the name
of its hidden re-export, for the same reason.
"""

from collections.abc import Iterable, Iterator
from typing import Any

Json = dict[str, Any]

# Marker traits that stable programs cannot name.
UNSTABLE_TRAITS = {"Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}


def tagged(value: Json | str) -> tuple[str, Any]:
    """The variant name and contents of a serialized Rust enum."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(parts)
    return f"<{text}>" if text else ""


class Crate:
    def __init__(self, document: Json) -> None:
        self.index: Json = document["index"]
        self.paths: Json = document["paths"]
        self.root = self.index[str(document["root"])]
        self.released_names: dict[int, str] = {
            use["id"]: use["name"]
            for item in self.index.values()
            if (use := item["inner"].get("use")) and "doc(hidden)" in str(item["attrs"])
        }

    def listing(self) -> set[str]:
        return set(self.module("", self.root))

    def items(self, ids: Iterable[int | None]) -> list[Json]:
        return [self.index[str(key)] for key in ids if str(key) in self.index]

    def members(self, module: Json) -> Iterator[tuple[str, Json]]:
        for item in self.items(module["inner"]["module"]["items"]):
            use = item["inner"].get("use")
            if use is None:
                yield item["name"], item
            elif use["is_glob"]:
                yield from self.members(self.index[str(use["id"])])
            else:
                yield use["name"], self.index.get(str(use["id"]), item)

    def module(self, prefix: str, module: Json) -> Iterator[str]:
        for name, item in self.members(module):
            yield from self.item(prefix + name, item)

    def item(self, path: str, item: Json) -> Iterator[str]:
        kind, inner = tagged(item["inner"])
        match kind:
            case "module":
                yield f"{path} mod"
                yield from self.module(f"{path}::", item)
            case "struct" | "enum" | "variant":
                yield from self.data_type(path, item)
            case "trait":
                yield from self.trait(path, inner)
            case "function":
                yield from self.function(path, inner)
            case "struct_field":
                yield f"{path} field {self.type(inner)}"
            case "constant" | "assoc_const" | "static":
                yield f"{path} const {self.type(inner['type'])}"
            case "type_alias":
                yield f"{path} type{self.generics(inner)} = {self.type(inner['type'])}"
            case "assoc_type":
                yield f"{path} type: {self.bounds(inner['bounds'])}".rstrip()
            case _:
                yield f"{path} {kind}"

    def data_type(self, path: str, item: Json) -> Iterator[str]:
        kind, inner = tagged(item["inner"])
        if kind == "enum":
            ids, has_private = inner["variants"], inner["has_stripped_variants"]
        elif isinstance(shape := tagged(inner["kind"])[1], dict):
            ids, has_private = shape["fields"], shape["has_stripped_fields"]
        else:
            ids = shape or []
            has_private = None in ids
        yield f"{path} {kind}{self.generics(inner) if 'generics' in inner else ''}"
        members = self.items(ids)
        for member in members:
            yield from self.item(f"{path}::{member['name']}", member)
        # Programs can construct or match such a type in full, so an addition breaks them.
        if not has_private and "non_exhaustive" not in str(item["attrs"]):
            yield " ".join([path, "exhaustive", *(member["name"] for member in members)])
        for block in self.items(inner.get("impls", [])):
            yield from self.impl(path, block["inner"]["impl"])

    def impl(self, path: str, block: Json) -> Iterator[str]:
        if block["trait"] is None:
            for member in self.items(block["items"]):
                yield from self.item(f"{path}::{member['name']}", member)
        elif not block["blanket_impl"] and not block["is_negative"]:
            trait = self.path(block["trait"])
            if trait not in UNSTABLE_TRAITS:
                yield f"{path} impl {trait}"

    def trait(self, path: str, trait: Json) -> Iterator[str]:
        yield f"{path} trait{self.generics(trait)}: {self.bounds(trait['bounds'])}".rstrip()
        if trait["is_dyn_compatible"]:
            yield f"{path} dyn-compatible"
        defaults = {"function": "has_body", "assoc_const": "value", "assoc_type": "type"}
        required = []
        for member in self.items(trait["items"]):
            yield from self.item(f"{path}::{member['name']}", member)
            kind, inner = tagged(member["inner"])
            if not inner[defaults[kind]]:
                required.append(member["name"])
        yield " ".join([path, "requires", *sorted(required)])

    def function(self, path: str, function: Json) -> Iterator[str]:
        header = function["header"]
        qualifiers = "".join(f"{word} " for word in ("async", "unsafe") if header[f"is_{word}"])
        yield f"{path} {qualifiers}fn{self.generics(function)}{self.signature(function['sig'])}"
        if header["is_const"]:
            yield f"{path} const-fn"

    def signature(self, signature: Json) -> str:
        return self.call([kind for _, kind in signature["inputs"]], signature["output"])

    def call(self, inputs: list[Json], output: Json | None) -> str:
        returns = f" -> {self.type(output)}" if output else ""
        return f"({', '.join(map(self.type, inputs))}){returns}"

    def generics(self, owner: Json) -> str:
        parts = []
        for parameter in owner["generics"]["params"]:
            inner = tagged(parameter["kind"])[1]
            if not inner.get("is_synthetic"):
                bounds = self.bounds(inner.get("bounds", []))
                parts.append(parameter["name"] + (f": {bounds}" if bounds else ""))
        for predicate in owner["generics"]["where_predicates"]:
            if inner := predicate.get("bound_predicate"):
                parts.append(f"{self.type(inner['type'])}: {self.bounds(inner['bounds'])}")
        return angled(parts)

    def bounds(self, bounds: list[Json]) -> str:
        return " + ".join(
            self.path(inner["trait"]) if kind == "trait_bound" else inner
            for kind, inner in map(tagged, bounds)
            if kind != "use"
        )

    def path(self, path: Json) -> str:
        known = self.paths.get(str(path["id"]))
        name: str = known["path"][-1] if known else path["path"].rpartition("::")[2]
        name = self.released_names.get(path["id"], name)
        if not path["args"]:
            return name
        kind, inner = tagged(path["args"])
        if kind == "parenthesized":
            return name + self.call(inner["inputs"], inner["output"])
        arguments = [self.type(value) for value in inner["args"] if value != {"lifetime": "'_"}]
        bindings = [f"{it['name']} = {self.type(it['binding'])}" for it in inner["constraints"]]
        return name + angled(arguments + bindings)

    def type(self, value: Json) -> str:
        kind, inner = tagged(value)
        match kind:
            case "generic" | "primitive" | "lifetime":
                return str(inner)
            case "type" | "equality":
                return self.type(inner)
            case "const":
                return str(inner["expr"])
            case "resolved_path":
                return self.path(inner)
            case "borrowed_ref" | "raw_pointer":
                sigil = "&" if kind == "borrowed_ref" else "*"
                words = [inner.get("lifetime"), "mut" if inner["is_mutable"] else None]
                return sigil + " ".join([*filter(None, words), self.type(inner["type"])])
            case "tuple":
                return self.call(inner, None)
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {inner['len']}]"
            case "impl_trait" | "constraint":
                return f"impl {self.bounds(inner)}"
            case "dyn_trait":
                return "dyn " + " + ".join(self.path(bound["trait"]) for bound in inner["traits"])
            case "function_pointer":
                return "fn" + self.signature(inner["sig"])
            case "qualified_path":
                return f"{self.type(inner['self_type'])}::{inner['name']}"
            case _:
                raise ValueError(f"unknown kind of type in rustdoc's JSON: {kind}")
