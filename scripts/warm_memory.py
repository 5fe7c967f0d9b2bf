"""Keeps free memory in this virtual machine, so that no side of a comparison has to fetch it back.

With free page reporting, the hypervisor takes back free blocks of 2 MiB or more. The first write to
such a page is slow, which penalises whichever side does not happen to get memory that the previous
run has just freed. Holding one page in every stride keeps all free blocks below that size, and the
kernel hands out small blocks first. The held pages are pinned, because memory compaction would
otherwise move them within minutes, and so join the free blocks again.
"""

import ctypes
import fcntl
import mmap
import os
import struct
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from itertools import islice

STRIDE_BYTES = 2 << 20
# This advice splits a huge page of which it covers only a part.
MADV_COLD = 20
# The largest pipe that an unprivileged process may have by default.
PIPE_BYTES = 1 << 20


@contextmanager
def pinned(addresses: Sequence[int]) -> Iterator[None]:
    """Keeps the pages at `addresses` in place, by letting pipes refer to them (vmsplice(2))."""
    vmsplice = ctypes.CDLL(None, use_errno=True).vmsplice
    left = iter(addresses)
    with ExitStack() as pipes:
        while pages := list(islice(left, PIPE_BYTES // mmap.PAGESIZE)):
            for end in (ends := os.pipe()):
                pipes.callback(os.close, end)
            fcntl.fcntl(ends[1], fcntl.F_SETPIPE_SZ, PIPE_BYTES)
            # Each `struct iovec` is an address and a length.
            vectors = b"".join(struct.pack("PN", page, 1) for page in pages)
            if vmsplice(ends[1], vectors, ctypes.c_size_t(len(pages)), 0) != len(pages):
                raise OSError(ctypes.get_errno(), "cannot pin the pages that keep memory warm")
        yield


@contextmanager
def kept(size_bytes: int) -> Iterator[mmap.mmap]:
    """Touches `size_bytes` of memory and frees all but the first page of each stride.

    Yields the mapping that holds those pages.
    """
    strides = range(0, size_bytes, STRIDE_BYTES)
    flags = mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS
    with mmap.mmap(-1, len(strides) * STRIDE_BYTES, flags=flags) as memory:
        # Huge pages make each stride one physical block, so that half of it stays free in one piece
        # for the page cache's large folios. A kernel without them rejects the advice.
        with suppress(OSError):
            memory.madvise(mmap.MADV_HUGEPAGE)
        for offset in range(0, len(memory), mmap.PAGESIZE):
            memory[offset] = 1
        for offset in strides:
            memory.madvise(MADV_COLD, offset, mmap.PAGESIZE)
            memory.madvise(mmap.MADV_DONTNEED, offset + mmap.PAGESIZE, STRIDE_BYTES - mmap.PAGESIZE)
        start = ctypes.addressof(ctypes.c_char.from_buffer(memory))
        with pinned([start + offset for offset in strides]):
            yield memory
