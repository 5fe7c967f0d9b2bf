"""Keeps free memory in this virtual machine, so that no side of a comparison has to fetch it back.

With free page reporting, the hypervisor takes back free blocks of 2 MiB or more. The first write to
such a page is slow, which penalises whichever side does not happen to get memory that the previous
run has just freed. Holding one page in every stride keeps all free blocks below that size, and the
kernel hands out small blocks first.
"""

import mmap
from collections.abc import Iterator
from contextlib import contextmanager, suppress

STRIDE_BYTES = 512 << 10


@contextmanager
def kept(size_bytes: int) -> Iterator[mmap.mmap]:
    """Touches `size_bytes` of memory and frees all but the first page of each stride.

    Yields the mapping that holds those pages.
    """
    strides = range(0, size_bytes, STRIDE_BYTES)
    flags = mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS
    with mmap.mmap(-1, len(strides) * STRIDE_BYTES, flags=flags) as memory:
        # A kernel without transparent huge pages rejects the advice, and does not need it.
        with suppress(OSError):
            memory.madvise(mmap.MADV_NOHUGEPAGE)
        for offset in range(0, len(memory), mmap.PAGESIZE):
            memory[offset] = 1
        for offset in strides:
            memory.madvise(mmap.MADV_DONTNEED, offset + mmap.PAGESIZE, STRIDE_BYTES - mmap.PAGESIZE)
        yield memory
