#!/usr/bin/env python3
"""Floods a path of 30 ms with actors' messages of 64 KiB, beside a bare iroh stream, on Linux.

    unshare --map-root-user --net tools/bench/flood.py BENCH

BENCH is the program of `cargo bench -p system-tests --bench mesh`. The path has a bottleneck with
an endless queue. A token or a heartbeat would wait in that queue, so its length is shown too.
"""

import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from tunnel import FAR, NEAR, Link, connected

ONE_WAY = 0.015
ROUNDS = 3
MEGABITS = (10, 50, 1000)
# The last one has a node's packets, and a fixed window.
SIDES = ("mesh-node", "iroh", "iroh-bounded")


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
                waits.append(max(0.0, link.free_at[link.near] - time.perf_counter()) * 1e3)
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
    with connected(ONE_WAY) as (link, there):
        measure(link, str(Path(sys.argv[1]).resolve()), there)


if __name__ == "__main__":
    main()
