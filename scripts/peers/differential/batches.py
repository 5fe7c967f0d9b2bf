"""Record batches for Produce requests, and summaries of those in Fetch responses."""

import struct
import time

from codec import varint

# Recent enough for any retention time. Responses are compared relative to it.
TIMESTAMP_MS = int(time.time()) * 1000


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def batch(
    count: int = 1,
    size: int = 10,
    later_ms: int = 0,
    attributes: int = 0,
    producer: tuple[int, int, int] = (-1, -1, -1),
) -> bytes:
    """`count` records, one millisecond apart. `producer` is id, epoch and base sequence."""
    first = TIMESTAMP_MS + later_ms
    body = struct.pack(">hiqq", attributes, count - 1, first, first + count - 1)
    body += struct.pack(">qhii", *producer, count)
    for index in range(count):
        deltas, null_key, no_headers = varint(2 * index) * 2, b"\x01", b"\x00"
        record = b"\x00" + deltas + null_key + varint(2 * size) + b"v" * size + no_headers
        body += varint(2 * len(record)) + record
    return struct.pack(">qiibI", 0, len(body) + 9, -1, 2, crc32c(body)) + body


def summary(records: bytes) -> str:
    """Base offset and size of each complete batch. Kafka may append a partial one."""
    found = []
    while len(records) >= 12:
        offset, length = struct.unpack_from(">qi", records)
        if len(records) >= 12 + length:
            found.append(f"{offset}+{12 + length}B")
        records = records[12 + length :]
    return " ".join(found)
