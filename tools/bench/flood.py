#!/usr/bin/env python3
"""Floods a path of 30 ms with actors' messages of 64 KiB, beside a bare iroh stream, on Linux.

    unshare --map-root-user --net tools/bench/flood.py BENCH

BENCH is the program of `cargo bench -p system-tests --bench mesh`. The path has a bottleneck with
an endless queue. A token or a heartbeat would wait in that queue, so its length is shown too.
"""

import fcntl
import os
import select
import statistics
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections import deque
from pathlib import Path

ONE_WAY = 0.015
ROUNDS = 3
MEGABITS = (10, 50, 1000)
# The last one has a node's packets, and the fixed window of released nodes.
SIDES = ("mesh-node", "iroh", "iroh-bounded")
NEAR, FAR = "10.47.0.1", "10.47.0.2"


def tunnel(name: str) -> int:
    device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    # TUNSETIFF, for packets of IP without a prefix.
    fcntl.ioctl(device, 0x400454CA, struct.pack("16sH", name.encode(), 0x1001))
    return device


class Link:
    """Carries packets between two tunnels. The way out is the bottleneck."""

    def __init__(self) -> None:
        self.near, self.far = tunnel("near"), tunnel("far")
        self.bytes_per_second = 1e9
        self.free_at = 0.0

    def run(self) -> None:
        queues: dict[int, deque[tuple[float, bytes]]] = {self.near: deque(), self.far: deque()}
        while True:
            for end in select.select(list(queues), [], [], 0.0005)[0]:
                self.read(end, queues[end])
            now = time.perf_counter()
            for end, queue in queues.items():
                while queue and queue[0][0] <= now:
                    os.write(self.near + self.far - end, queue.popleft()[1])

    def read(self, end: int, queue: deque[tuple[float, bytes]]) -> None:
        leaves_at = time.perf_counter()
        try:
            while packet := os.read(end, 2048):
                if end == self.near:
                    leaves_at = max(leaves_at, self.free_at) + len(packet) / self.bytes_per_second
                    self.free_at = leaves_at
                queue.append((leaves_at + ONE_WAY, packet))
        except BlockingIOError:
            pass


def flood(link: Link, bench: str, side: str, there: list[str]) -> tuple[float, float, float]:
    """Megabytes a second, and the mean and the 99th percentile of the queue in milliseconds."""
    with tempfile.TemporaryDirectory() as folder:
        command = [bench, "flood", side]
        pipe = subprocess.PIPE
        with subprocess.Popen([*there, *command, f"{FAR}:0"], cwd=folder, stdout=pipe) as server:
            assert server.stdout
            address = server.stdout.readline().decode().strip()
            client = subprocess.Popen([*command, f"{NEAR}:0", address], cwd=folder, stdout=pipe)
            waits = []
            while client.poll() is None:
                waits.append(max(0.0, link.free_at - time.perf_counter()) * 1e3)
                time.sleep(0.01)
            server.kill()
        rate = float(client.communicate()[0]) * 65536 / 1e6
        return rate, statistics.mean(waits), statistics.quantiles(waits, n=100)[-1]


def measure(link: Link, bench: str, there: list[str]) -> None:
    print("| Mbit/s | side | MB/s | of a bare stream | queue, mean | queue, 99 % |")
    print("|---|---|---|---|---|---|")
    for megabits in MEGABITS:
        link.bytes_per_second = megabits * 125e3
        rounds = [[flood(link, bench, side, there) for side in SIDES] for _ in range(ROUNDS)]
        for at, side in enumerate(SIDES):
            rate, mean, most = map(statistics.median, zip(*(it[at] for it in rounds), strict=True))
            share = statistics.median(it[at][0] / it[1][0] for it in rounds)
            print(f"| {megabits} | {side} | {rate:.1f} | {share:.2f} |", end="")
            print(f" {mean:.1f} ms | {most:.1f} ms |", flush=True)


def main() -> None:
    if len(Path("/proc/net/dev").read_text().splitlines()) > 3:
        sys.exit("this makes interfaces: run it with `unshare --map-root-user --net`")
    link = Link()
    with subprocess.Popen(["unshare", "--net", "cat"], stdin=subprocess.PIPE) as far:
        time.sleep(0.5)
        there = ["nsenter", "--net", "--target", str(far.pid)]
        subprocess.run(["ip", "link", "set", "far", "netns", str(far.pid)], check=True)
        for within, name, host in (([], "near", NEAR), (there, "far", FAR)):
            address = f"addr add {host}/24 dev {name}"
            for line in ("link set lo up", address, f"link set {name} txqueuelen 10000 up"):
                subprocess.run([*within, "ip", *line.split()], check=True)
        threading.Thread(target=link.run, daemon=True).start()
        measure(link, str(Path(sys.argv[1]).resolve()), there)


if __name__ == "__main__":
    main()
