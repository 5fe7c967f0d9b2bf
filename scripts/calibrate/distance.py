"""A round trip that TCP itself feels, so that socket buffers and congestion windows apply."""

import ctypes
import fcntl
import os
import queue
import struct
import subprocess
import threading
import time
from contextlib import ExitStack

# A server that listens on OWN is also reached at REMOTE, with the delay.
OWN, REMOTE = "192.0.2.1", "192.0.2.2"
CLONE_NEWNET, TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x4000_0000, 0x4004_54CA, 0x1, 0x1000
MTU = 9_000


class Distance:
    """Moves the calling thread into a new network namespace, until `cleanup` ends.

    A TUN device there returns each packet with its addresses swapped, which keeps its checksums.
    """

    def __init__(self, cleanup: ExitStack) -> None:
        self.round_trip_s = 0.0
        self.packets: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()
        libc = ctypes.CDLL(None, use_errno=True)
        former = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        cleanup.callback(os.close, former)
        if libc.unshare(CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "cannot create a network namespace")
        cleanup.callback(libc.setns, former, CLONE_NEWNET)
        self.device = os.open("/dev/net/tun", os.O_RDWR)
        request = struct.pack("16sH22x", b"far", IFF_TUN | IFF_NO_PI)
        fcntl.ioctl(self.device, TUNSETIFF, request)
        for command in [
            "link set lo up",
            f"address add {OWN} peer {REMOTE} dev far",
            f"link set far up mtu {MTU} txqueuelen 10000",
        ]:
            subprocess.check_call(["ip", *command.split()])
        for work in [self.receive, self.deliver]:
            threading.Thread(target=work, daemon=True).start()

    def receive(self) -> None:
        while packet := os.read(self.device, MTU):
            if packet[0] >> 4 == 4:
                swapped = packet[:12] + packet[16:20] + packet[12:16] + packet[20:]
                self.packets.put((time.monotonic() + self.round_trip_s / 2, swapped))

    def deliver(self) -> None:
        while True:
            due, packet = self.packets.get()
            time.sleep(max(0.0, due - time.monotonic()))
            os.write(self.device, packet)
