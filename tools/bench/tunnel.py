"""An emulated network path between two network namespaces, on Linux. It needs no netem."""

import fcntl
import os
import select
import struct
import subprocess
import sys
import threading
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

NEAR, FAR = "10.47.0.1", "10.47.0.2"


def tunnel(name: str) -> int:
    device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    # TUNSETIFF, for packets of IP without a prefix.
    fcntl.ioctl(device, 0x400454CA, struct.pack("16sH", name.encode(), 0x1001))
    return device


class Link:
    """Carries packets between two tunnels. Each direction is a bottleneck with an endless queue."""

    def __init__(self, one_way: float) -> None:
        self.near, self.far = tunnel("near"), tunnel("far")
        self.one_way, self.bytes_per_second = one_way, 1e9
        self.free_at = {self.near: 0.0, self.far: 0.0}

    def run(self) -> None:
        # The far end disappears with its namespace.
        with suppress(OSError):
            self.forward()

    def forward(self) -> None:
        queues: dict[int, deque[tuple[float, bytes]]] = {self.near: deque(), self.far: deque()}
        while True:
            timeout = 0.0005 if any(queues.values()) else None
            for end in select.select(list(queues), [], [], timeout)[0]:
                self.read(end, queues[end])
            now = time.perf_counter()
            for end, queue in queues.items():
                while queue and queue[0][0] <= now:
                    os.write(self.near + self.far - end, queue.popleft()[1])

    def read(self, end: int, queue: deque[tuple[float, bytes]]) -> None:
        now = time.perf_counter()
        try:
            while packet := os.read(end, 2048):
                sending = len(packet) / self.bytes_per_second
                self.free_at[end] = max(now, self.free_at[end]) + sending
                queue.append((self.free_at[end] + self.one_way, packet))
        except BlockingIOError:
            pass


@contextmanager
def connected(one_way: float) -> Iterator[tuple[Link, list[str]]]:
    """Yields the link, and the prefix that runs a command at its far end."""
    if len(Path("/proc/net/dev").read_text().splitlines()) > 3:
        sys.exit("this makes interfaces: run it with `unshare --map-root-user --net`")
    link = Link(one_way)
    with subprocess.Popen(["unshare", "--net", "cat"], stdin=subprocess.PIPE) as far:
        time.sleep(0.5)
        there = ["nsenter", "--net", "--target", str(far.pid)]
        subprocess.run(["ip", "link", "set", "far", "netns", str(far.pid)], check=True)
        for within, name, host in (([], "near", NEAR), (there, "far", FAR)):
            address = f"addr add {host}/24 dev {name}"
            for line in ("link set lo up", address, f"link set {name} txqueuelen 10000 up"):
                subprocess.run([*within, "ip", *line.split()], check=True)
        threading.Thread(target=link.run, daemon=True).start()
        yield link, there
