"""Kafka messages as dictionaries, encoded by the schemas in Kafka's own client jar.

The codec shares nothing with ackmark's, so a field that ackmark encodes wrongly shows up here.
"""

import io
import json
import re
import struct
import zipfile
from pathlib import Path
from typing import Any

Message = dict[str, Any]

ZERO_ID = "0" * 32
FORMATS = {"bool": "?", "int8": "b", "int16": "h", "uint16": "H", "int32": "i", "int64": "q"}
BLOBS = ("string", "bytes", "records")


def version_range(text: str) -> range:
    """Parses "3", "3-7", "3+" or "none"."""
    if text == "none":
        return range(0)
    bounds = [int(bound) for bound in re.findall(r"\d+", text)]
    return range(bounds[0], 1 << 15 if text.endswith("+") else bounds[-1] + 1)


def load_schemas(jars: Path) -> dict[str, Message]:
    """Request and response schemas by name, such as "FetchRequest"."""
    with zipfile.ZipFile(next(jars.glob("kafka-clients-*.jar"))) as jar:
        return {
            Path(name).stem: json.loads(re.sub(rb"(?m)^\s*//.*", b"", jar.read(name)))
            for name in jar.namelist()
            if name.endswith(("Request.json", "Response.json"))
        }


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def read_varint(source: io.BytesIO) -> int:
    byte = source.read(1)[0]
    return byte if byte < 128 else byte & 127 | read_varint(source) << 7


def default(field: Message) -> Any:
    """The value of a field that the client leaves unset."""
    kind, text = field["type"], str(field.get("default", ""))
    if text == "null":
        return None
    if kind == "bool":
        return text.lower() == "true"
    if kind in FORMATS:
        return int(text or "0", 0)
    if kind.startswith("[]"):
        return []
    return {"string": text, "bytes": b"", "records": None, "uuid": ZERO_ID}.get(kind, {})


class Codec:
    """One version of one schema. Fields that the version lacks are not written."""

    def __init__(self, schema: Message, version: int) -> None:
        self.schema, self.version = schema, version
        self.flexible = self.applies(schema, "flexibleVersions")
        self.structs = {one["name"]: one for one in schema.get("commonStructs", [])}

    def applies(self, field: Message, key: str) -> bool:
        return self.version in version_range(field.get(key, "none"))

    def encode(self, message: Message) -> bytes:
        return self.write(self.schema, "message", message)

    def decode(self, source: io.BytesIO) -> Message:
        message: Message = self.read(self.schema, "message", source)
        if source.read():
            raise ValueError(f"{self.schema['name']} v{self.version} has trailing bytes")
        return message

    def split(self, fields: list[Message]) -> tuple[list[Message], dict[int, Message]]:
        """The positional and the tagged fields of this version."""
        tagged = {int(one["tag"]): one for one in fields if self.applies(one, "taggedVersions")}
        present = [one for one in fields if self.applies(one, "versions")]
        return [one for one in present if one not in tagged.values()], tagged

    def is_nullable_struct(self, field: Message, kind: str) -> bool:
        return field["type"] == kind and self.applies(field, "nullableVersions")

    def write(self, field: Message, kind: str, value: Any) -> bytes:
        if kind in FORMATS:
            return struct.pack(">" + FORMATS[kind], value)
        if kind == "uuid":
            return bytes.fromhex(value)
        if kind in BLOBS or kind.startswith("[]"):
            value = value.encode() if isinstance(value, str) else value
            length = -1 if value is None else len(value)
            width = ">h" if kind == "string" else ">i"
            head = varint(length + 1) if self.flexible else struct.pack(width, length)
            if kind in BLOBS:
                return head + bytes(value or b"")
            return head + b"".join(self.write(field, kind[2:], one) for one in value or [])
        if value is None:
            return b"\xff"
        presence = b"\x01" if self.is_nullable_struct(field, kind) else b""
        return presence + self.write_struct(self.structs.get(kind, field)["fields"], value)

    def write_struct(self, fields: list[Message], value: Message) -> bytes:
        if unknown := value.keys() - {one["name"] for one in fields}:
            raise KeyError(f"{self.schema['name']} has no field {unknown}")
        plain, tagged = self.split(fields)
        out = b"".join(
            self.write(one, one["type"], value.get(one["name"], default(one))) for one in plain
        )
        tags = [(tag, one) for tag, one in sorted(tagged.items()) if one["name"] in value]
        out += varint(len(tags)) if self.flexible else b""
        for tag, one in tags:
            body = self.write(one, one["type"], value[one["name"]])
            out += varint(tag) + varint(len(body)) + body
        return out

    def read(self, field: Message, kind: str, source: io.BytesIO) -> Any:
        if kind in FORMATS:
            layout = struct.Struct(">" + FORMATS[kind])
            return layout.unpack(source.read(layout.size))[0]
        if kind == "uuid":
            return source.read(16).hex()
        if kind in BLOBS or kind.startswith("[]"):
            width = "int16" if kind == "string" else "int32"
            length = read_varint(source) - 1 if self.flexible else self.read(field, width, source)
            if length < 0:
                return None
            if kind in BLOBS:
                return source.read(length).decode() if kind == "string" else source.read(length)
            return [self.read(field, kind[2:], source) for _ in range(length)]
        if self.is_nullable_struct(field, kind) and source.read(1) == b"\xff":
            return None
        plain, tagged = self.split(self.structs.get(kind, field)["fields"])
        value = {one["name"]: self.read(one, one["type"], source) for one in plain}
        for _ in range(read_varint(source) if self.flexible else 0):
            known = tagged.get(read_varint(source))
            body = io.BytesIO(source.read(read_varint(source)))
            if known:
                value[known["name"]] = self.read(known, known["type"], body)
        return value
