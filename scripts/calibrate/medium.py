"""A file in memory, served over FUSE, whose writes and flushes take the time that they are told to."""

import errno
import heapq
import math
import multiprocessing
import os
import select
import struct
import time
from dataclasses import dataclass
from enum import IntEnum
from multiprocessing.synchronize import Event

# The layouts and numbers are those of linux/fuse.h, version 7.31.
VERSION = (7, 31)
REQUEST = struct.Struct("=IIQ24x")
RESPONSE = struct.Struct("=IiQ")
TRANSFER = struct.Struct("=8xQI20x")
BIG_WRITES, MAX_PAGES, OPEN_DIRECT_IO = 1 << 5, 1 << 22, 1
ASYNC_DIRECT_IO, OPEN_PARALLEL_WRITES = 1 << 15, 1 << 6
WRITE_BYTES_MAX = 1 << 20
IN_FLIGHT_MAX = 512
# As on cloud volumes, a larger write counts as several requests.
REQUEST_BYTES_MAX = 256 << 10
# A write may make up for so much lost time, so that late wake-ups do not lower the bandwidth.
CATCH_UP_S = 0.005


class Operation(IntEnum):
    FORGET = 2
    GETATTR = 3
    OPEN = 14
    READ = 15
    WRITE = 16
    RELEASE = 18
    FSYNC = 20
    INIT = 26
    INTERRUPT = 36
    BATCH_FORGET = 42


UNANSWERED = (Operation.FORGET, Operation.INTERRUPT, Operation.BATCH_FORGET)


@dataclass(frozen=True)
class Behaviour:
    """A drive that serves one request at a time, unless it `is_parallel`."""

    bytes_per_s: float = math.inf
    flush_s: float = 0.0
    # It stands still for the first `pause_s` of every `period_s`.
    pause_s: float = 0.0
    period_s: float = 1.0
    # Once it has written `cliff_bytes`, it loses this share of its bandwidth.
    cliff_bytes: float = math.inf
    cliff_loss: float = 0.0
    # While it is idle, it saves up its bandwidth for at most so long.
    burst_s: float = 0.0
    writes_per_s: float = math.inf
    # A single write is no faster than this.
    request_bytes_per_s: float = math.inf
    is_parallel: bool = False
    # The kernel then sends it no flushes.
    is_write_through: bool = False


class Gates:
    """While another process holds one of these locks, the drive stands still at such a request."""

    def __init__(self) -> None:
        processes = multiprocessing.get_context("fork")
        self.writes, self.flushes = processes.Lock(), processes.Lock()


class Medium:
    def __init__(
        self, size_bytes: int, behaviour: Behaviour, formatted: Event, gates: Gates
    ) -> None:
        self.size_bytes, self.behaviour, self.formatted = (
            size_bytes,
            behaviour,
            formatted,
        )
        self.gates = gates
        self.contents = os.memfd_create("medium")
        os.ftruncate(self.contents, size_bytes)
        self.written_bytes, self.busy_until = 0, 0.0
        self.requests_until = 0.0
        # When the request in hand ends, and the responses that wait for their time.
        self.ends_at = 0.0
        self.pending: list[tuple[float, bytes]] = []

    def serve(self, channel: int) -> None:
        """Responds to the kernel until the file is unmounted."""
        buffer = memoryview(bytearray(2 * WRITE_BYTES_MAX))
        while True:
            try:
                self.complete(channel)
                os.readv(channel, [buffer])
            except OSError as error:
                if error.errno in (errno.ENODEV, errno.ECONNABORTED):
                    return
                raise
            length, operation, identifier = REQUEST.unpack_from(buffer)
            if operation not in UNANSWERED:
                self.ends_at = 0.0
                body = self.respond(operation, buffer[REQUEST.size : length])
                status, body = (-errno.ENOSYS, b"") if body is None else (0, body)
                header = RESPONSE.pack(RESPONSE.size + len(body), status, identifier)
                heapq.heappush(self.pending, (self.ends_at, header + body))

    def complete(self, channel: int) -> None:
        """Sends each response at its time, until the drive can take another request."""
        accepted = [channel] if self.behaviour.is_parallel else []
        while self.pending:
            wait_s = self.pending[0][0] - time.monotonic()
            if wait_s > 0 and select.select(accepted, [], [], wait_s)[0]:
                return
            os.write(channel, heapq.heappop(self.pending)[1])

    def respond(self, operation: int, arguments: memoryview) -> bytes | None:
        match operation:
            case Operation.WRITE:
                position, _ = TRANSFER.unpack_from(arguments)
                with self.gates.writes:
                    began = time.monotonic()
                count = os.pwrite(self.contents, arguments[TRANSFER.size :], position)
                if self.formatted.is_set():
                    self.schedule_write(began, count)
                return struct.pack("=I4x", count)
            case Operation.FSYNC:
                with self.gates.flushes:
                    began = time.monotonic()
                self.occupy(began, self.behaviour.flush_s)
                return b""
            case Operation.READ:
                position, count = TRANSFER.unpack_from(arguments)
                return os.pread(self.contents, count, position)
            case Operation.INIT:
                pages = WRITE_BYTES_MAX // os.sysconf("SC_PAGE_SIZE")
                flags = BIG_WRITES | MAX_PAGES | ASYNC_DIRECT_IO
                limits = (IN_FLIGHT_MAX, IN_FLIGHT_MAX, WRITE_BYTES_MAX, pages)
                return struct.pack("=II4xIHHI4xH34x", *VERSION, flags, *limits)
            case Operation.GETATTR:
                valid_s, inode, mode, links = 86_400, 1, 0o100600, 1
                return struct.pack(
                    "=Q8xQQ44xII20x", valid_s, inode, self.size_bytes, mode, links
                )
            case Operation.OPEN:
                return struct.pack("=8xI4x", OPEN_DIRECT_IO | OPEN_PARALLEL_WRITES)
            case Operation.RELEASE:
                return b""
        return None

    def transfer_s(self, count: int) -> float:
        self.written_bytes += count
        behaviour = self.behaviour
        loss = (
            behaviour.cliff_loss if self.written_bytes > behaviour.cliff_bytes else 0.0
        )
        return count / (behaviour.bytes_per_s * (1 - loss))

    def schedule_write(self, began: float, count: int) -> None:
        behaviour, earliest = self.behaviour, began - CATCH_UP_S
        self.occupy(earliest - behaviour.burst_s, self.transfer_s(count))
        requests_s = math.ceil(count / REQUEST_BYTES_MAX) / behaviour.writes_per_s
        self.requests_until = max(self.requests_until, earliest) + requests_s
        alone = began + count / behaviour.request_bytes_per_s
        self.ends_at = max(self.ends_at, self.requests_until, alone)

    def occupy(self, earliest: float, seconds: float) -> None:
        """Gives the request in hand `seconds` of the drive's time."""
        if self.behaviour.pause_s > 0:
            now = time.monotonic()
            pause_ends = now - now % self.behaviour.period_s + self.behaviour.pause_s
            earliest = max(earliest, pause_ends)
        self.ends_at = self.busy_until = max(self.busy_until, earliest) + seconds
