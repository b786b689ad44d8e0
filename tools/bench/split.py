#!/usr/bin/env python3
"""Measures a model that is split over two nodes on this machine, on Linux.

    tools/bench/split.py MODEL.gguf [--node target/release/mesh-node] [PART...]

speed   tokens/s beside the whole model, and beside llama.cpp's server with its RPC back end if
        LLAMA_SERVER and RPC_SERVER name those programs
path    the time of a step with a round trip of 0.5 and 30 ms; needs root
memory  the predicted memory beside the peak with a full context, and the bytes that are read
kills   an exact answer whose helper is killed at every token
house   three nodes that `prlimit` keeps from holding the model, a fourth that asks, and a kill

Run `path` in a network namespace of its own: `unshare --net tools/bench/split.py MODEL path`.
"""

import argparse
import fcntl
import http.client
import json
import os
import re
import select
import signal
import statistics
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from pathlib import Path

from serving import Target, until_ready, words

STORY = "Tell me a long story with these words: "
# Pairs of measurements, one after the other: a neighbour on the machine slows some of them down.
ROUNDS = 5


class Lab:
    """Nodes on loopback, in one network."""

    def __init__(self, given: argparse.Namespace, folder: str) -> None:
        self.given, self.folder = given, Path(folder)
        self.model = Path(given.model).resolve()
        self.nodes: dict[str, subprocess.Popen[bytes]] = {}
        self.ports: dict[str, int] = {}
        self.ticket: list[str] = []
        self.hosts: dict[str, str] = {}

    def run(self, name: str, *words: str) -> str:
        command = [self.given.node, "--home", str(self.folder / name), *words]
        return subprocess.run(command, capture_output=True, check=True, text=True).stdout

    def start(self, name: str, *more: str, within: tuple[str, ...] = ()) -> Target:
        port = self.ports[name] = 19410 + len(self.ports)
        self.run(name, "config", "set", "name", name)
        command = [*within, self.given.node, "--home", str(self.folder / name), "serve"]
        command += ["--api", f"127.0.0.1:{port}", "--console", "127.0.0.1:0"]
        command += ["--listen", f"{self.hosts.get(name, '127.0.0.1')}:0", *self.ticket, *more]
        with open(self.folder / f"{name}.log", "w") as log:
            self.nodes[name] = subprocess.Popen(command, stdout=log, stderr=log)
        self.wait(name, "(?m)^ready")
        self.ticket = self.ticket or ["--join", self.run(name, "ticket", "new").strip()]
        return Target(name, port, self.model.stem)

    def helper(self, name: str, has_file: bool = True, within: tuple[str, ...] = ()) -> None:
        self.start(name, within=within)
        self.run(name, "lend-memory", "1000GiB")
        if has_file:
            (self.folder / name / "models").mkdir(exist_ok=True)
            (self.folder / name / "models" / self.model.name).symlink_to(self.model)

    def serve(self, name: str, *more: str, within: tuple[str, ...] = ()) -> Target:
        target = self.start(name, "--model", str(self.model), *more, within=within)
        self.wait(name, r"on the processor, context")
        until_ready(target.port, "/v1/models", self.model.stem.encode())
        return target

    def whole(self, *more: str) -> Target:
        """In a network of its own, so that it answers itself."""
        ticket, self.ticket = self.ticket, []
        target = self.serve("whole", *more)
        self.ticket = ticket
        return target

    def wait(self, name: str, pattern: str) -> re.Match[str]:
        for _ in range(3000):
            log = (self.folder / f"{name}.log").read_text()
            if found := re.search(pattern, log):
                return found
            time.sleep(0.1)
        sys.exit(f"{name} does not log {pattern}:\n{log}")

    def engines(self, name: str) -> list[int]:
        tasks = Path(f"/proc/{self.nodes[name].pid}/task").iterdir()
        return [int(it) for task in tasks for it in (task / "children").read_text().split()]


def row(name: str, ours: float, other: float) -> None:
    print(f"{name:58}{ours:>10.2f}{other:>10.2f}{ours / other:>8.3f}", flush=True)


def rates(targets: list[Target], count: int) -> list[float]:
    """The median tokens/s of each target, with so many requests at once."""
    found = []
    for seed in range(ROUNDS):
        texts = [STORY + words(4, seed * 99 + count + at) for at in range(count)]
        found.append([target.together(texts, 32)[0] for target in targets])
        # A round of eight takes two cores minutes.
        print(f"{count} at once:", *(f"{it:.2f}" for it in found[-1]), file=sys.stderr)
    return [statistics.median(of) for of in zip(*found)]


def speed(lab: Lab) -> None:
    lab.helper("ben")
    room = ["--context", "4096", "--parallel", "8"]
    targets = [lab.serve("anna", "--with", "ben", *room), lab.whole(*room)]
    plan = lab.wait("anna", r"layers 1 to (\d+) .* to (\d+) here.*expect ([\d.]+) tokens/s")
    if rpc := os.environ.get("RPC_SERVER"):
        threads = ["-t", str(len(os.sched_getaffinity(0))), "--host", "127.0.0.1"]
        server = [os.environ["LLAMA_SERVER"], "-m", str(lab.model), "--rpc", "127.0.0.1:19408"]
        server += ["-ngl", plan[1], "-np", "8", "-c", "4096", "-kvu", "--port", "19409"]
        for name, command in (("rpc", [rpc, "-p", "19408"]), ("server", server)):
            quiet = subprocess.DEVNULL
            lab.nodes[name] = subprocess.Popen(command + threads, stdout=quiet, stderr=quiet)
            time.sleep(1)
        until_ready(19409, "/v1/models", b'"data"', 600)
        targets.append(Target("RPC", 19409, lab.model.stem))
    for count in (1, 8):
        ours, *others = rates(targets, count)
        for other, target in zip(others, targets[1:]):
            row(f"tokens/s, {count} at once: split, {target.name}", ours, other)
    row("tokens/s of one answer: expected, measured", float(plan[3]), 1 / step(targets[0], 0))


def step(target: Target, seed: int) -> float:
    """Seconds for each token of an answer after its first."""
    first, end, count = target.ask(STORY + words(4, seed), 24)
    return (end - first) / (count - 1)


def tunnel(name: str) -> int:
    device = os.open("/dev/net/tun", os.O_RDWR)
    # TUNSETIFF, for packets of IP without a prefix.
    fcntl.ioctl(device, 0x400454CA, struct.pack("16sH", name.encode(), 0x1001))
    return device


def forward(ends: list[int], delay: list[float]) -> None:
    """Carries packets between two tunnels, each after so many seconds."""
    waiting: deque[tuple[float, int, bytes]] = deque()
    while True:
        wait = max(0.0, waiting[0][0] - time.perf_counter()) if waiting else None
        for end in select.select(ends, [], [], wait)[0]:
            waiting.append((time.perf_counter() + delay[0], sum(ends) - end, os.read(end, 65536)))
        while waiting and waiting[0][0] <= time.perf_counter():
            os.write(*waiting.popleft()[1:])


def path(lab: Lab) -> None:
    if len(Path("/proc/net/dev").read_text().splitlines()) > 3:
        sys.exit("this part makes interfaces: run it with `unshare --net`")
    ends, delay = [tunnel("near"), tunnel("far")], [0.0]
    far = lab.nodes["far"] = subprocess.Popen(["unshare", "--net", "sleep", "infinity"])
    time.sleep(0.5)
    there = ("nsenter", "--net", "--target", str(far.pid))
    subprocess.run(["ip", "link", "set", "far", "netns", str(far.pid)], check=True)
    lab.hosts = {"anna": "10.47.0.1", "ben": "10.47.0.2"}
    for within, name, host in (((), "near", "anna"), (there, "far", "ben")):
        address = f"addr add {lab.hosts[host]}/24 dev {name}"
        for line in ("link set lo up", address, f"link set {name} up"):
            subprocess.run([*within, "ip", *line.split()], check=True)
    threading.Thread(target=forward, args=(ends, delay), daemon=True).start()
    lab.helper("ben", within=there)
    split, whole = lab.serve("anna", "--with", "ben"), lab.whole()
    for trip in (0.5, 30):
        delay[0] = trip / 2e3
        steps = [(step(split, seed), step(whole, seed)) for seed in range(ROUNDS)]
        ours, alone = (statistics.median(of) * 1e3 for of in zip(*steps))
        # The time of a row's bytes counts against the split.
        row(f"ms of a step at {trip} ms: split, whole + round trip", ours, alone + trip)


def field(pid: int, file: str, name: str) -> int:
    return int(Path(f"/proc/{pid}/{file}").read_text().split(f"{name}:")[1].split()[0])


def memory(lab: Lab) -> None:
    lab.helper("ben")
    target = lab.serve("anna", "--with", "ben", "--context", "2048", "--parallel", "4")
    plan = lab.wait("anna", r"ben \(([\d.]+) (.)iB of.* here \(([\d.]+) (.)iB of")
    engines = [lab.engines(name)[0] for name in ("ben", "anna")]
    read = sum(field(pid, "io", "rchar") for pid in engines)
    row("MiB: read by both engines, the file", read / 2**20, lab.model.stat().st_size / 2**20)
    # The state of an ended request comes on top, and has room of its own.
    peaks = [0, 0]
    for _ in pieces(target, words(1500, 1), 64):
        peaks = [field(pid, "status", "VmHWM") for pid in engines]
        break
    planned = (plan.group(1, 2), plan.group(3, 4))
    for name, (number, unit), peak in zip(("helper", "owner"), planned, peaks):
        predicted = float(number) * (1024 if unit == "G" else 1)
        row(f"MiB of the {name}: predicted, used", predicted, peak / 1024)


def pieces(target: Target, text: str, tokens: int) -> Iterator[str]:
    """The tokens of an answer with their likelihoods, as they come."""
    body = {"model": target.model, "messages": [{"role": "user", "content": text}], "stream": True}
    body |= {"max_tokens": tokens, "temperature": 1, "seed": 7, "logprobs": True}
    connection = http.client.HTTPConnection("127.0.0.1", target.port, timeout=900)
    headers = {"Content-Type": "application/json"}
    connection.request("POST", "/v1/chat/completions", json.dumps(body), headers)
    for line in connection.getresponse():
        if b'"error"' in line:
            sys.exit(line.decode())
        if line.startswith(b"data: {") and (choices := json.loads(line[6:])["choices"]):
            for token in (choices[0].get("logprobs") or {}).get("content") or []:
                yield f"{token['token']} {token['logprob']}"
    connection.close()


def kills(lab: Lab) -> None:
    lab.helper("ben")
    lab.helper("carla")
    room = ["--exact", "--context", "1024", "--parallel", "1"]
    split, whole = lab.serve("anna", "--with", "ben", *room), lab.whole(*room)
    expected, found, killed = list(pieces(whole, STORY, 16)), [], 0
    for piece in pieces(split, STORY, 16):
        found.append(piece)
        for pid in lab.engines("ben") + lab.engines("carla"):
            os.kill(pid, signal.SIGKILL)
            killed += 1
    same = sum(one == other for one, other in zip(found, expected))
    row(f"tokens with {killed} kills: equal to the whole model's, all", same, len(expected))


def house(lab: Lab) -> None:
    limit = ("prlimit", f"--as={int(lab.model.stat().st_size * 0.95)}")
    client = lab.start("dora")
    lab.helper("ben", has_file=False, within=limit)
    lab.helper("carla", within=limit)
    lab.serve("anna", "--with", "ben,carla", within=limit)
    print(lab.wait("anna", r"layers 1 to .*")[0])
    lab.wait("anna", "ben helps")
    until_ready(client.port, "/v1/models", lab.model.stem.encode())
    times = []
    for _ in pieces(client, STORY, 32):
        times.append(time.perf_counter())
        if len(times) == 10:
            lab.nodes["ben"].kill()
    lab.wait("anna", "carla helps")
    pause = max(after - before for before, after in zip(times, times[1:]))
    print(f"{len(times)} of 32 tokens, with a pause of {pause:.1f} s")


PARTS: dict[str, Callable[[Lab], None]] = {
    it.__name__: it for it in (speed, path, memory, kills, house)
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("model")
    parser.add_argument("parts", nargs="*", default=["speed", "memory", "kills"])
    parser.add_argument("--node", default="target/release/mesh-node")
    given = parser.parse_args()
    for part in given.parts:
        with tempfile.TemporaryDirectory() as folder:
            lab = Lab(given, folder)
            try:
                PARTS[part](lab)
            finally:
                for node in lab.nodes.values():
                    node.kill()
                    node.wait()


if __name__ == "__main__":
    main()
