#!/usr/bin/env python3
"""Measures a model that is split over several nodes on this machine, with one thread for each.

    tools/bench/chain.py MODEL.gguf [--node target/release/mesh-node] PART...

prompt   a long prompt over two stages, beside the whole model
groups   eight answers at once over two stages, beside the same
stages   one answer over four stages, beside the whole model
memory   the memory in the plan beside the peak with a full context, on each of three computers
pause    the pause when one of two helpers is killed or frozen, and a spare fetches its stage

It needs Linux. A ratio is the median of the rounds' own ratios, with the lowest and the highest.
"""

import argparse
import itertools
import re
import signal
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import serving
from running import Node
from sides import Answer, Side, until_ready
from speed import prose, spread

words: Callable[[int, int], str] = serving.words

SIZE = r"([\d.]+ [MG]iB)"


def mebibytes(size: str) -> float:
    number, unit = size.split()
    return float(number) * (1024 if unit == "GiB" else 1)


class Run:
    def __init__(self, given: argparse.Namespace, folder: str) -> None:
        self.given, self.folder = given, Path(folder)
        self.model = Path(given.model).stem
        self.nodes: dict[str, Node] = {}
        self.ticket: list[str] = []

    def network(self) -> None:
        """The next nodes are in a network of their own."""
        self.ticket = []

    def start(self, name: str, *flags: str) -> Node:
        program, home = self.given.node, self.folder / name
        subprocess.check_output([program, "--home", home, "config", "set", "name", name])
        node = self.nodes[name] = Node(program, home, "--threads", "1", *self.ticket, *flags)
        self.ticket = self.ticket or ["--join", node.run("ticket", "new").strip()]
        return node

    def helper(self, name: str, room: float) -> None:
        self.start(name).run("lend-memory", f"{room:.0f}MiB")

    def serve(self, name: str, *flags: str) -> Side:
        node = self.start(name, "--model", self.given.model, "--speculation", "off", *flags)
        node.wait("on the processor, context")
        until_ready(node.port, "/v1/models", self.model.encode())
        return Side(name, node.port, self.model)

    def peak(self, name: str) -> float:
        """The most memory that a node's engine has used, in MiB."""
        tasks = Path(f"/proc/{self.nodes[name].process.pid}/task").iterdir()
        engine = next(it for task in tasks for it in (task / "children").read_text().split())
        return int(Path(f"/proc/{engine}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024

    def rooms(self, count: int, flags: list[str]) -> tuple[float, float]:
        """The memory of a helper and of the owner with which the model takes so many computers."""
        self.network()
        probe, prober = f"probe{len(self.nodes)}", f"prober{len(self.nodes)}"
        self.helper(probe, 1)
        model = ["--model", self.given.model, "--speculation", "off"]
        self.start(prober, *model, "--with", probe, *flags)
        found = self.nodes[prober].wait(f"part (?:takes|needs) {SIZE}")
        self.nodes[probe].run("lend-memory", "1000GiB")
        plan = self.nodes[prober].wait(rf"to (\d+) on {probe} \({SIZE}.* to (\d+) here \({SIZE}")
        self.stop()
        cut, layers, first = int(plan[1]), int(plan[3]), mebibytes(found[1])
        period = self.given.period
        layer = (mebibytes(plan[2]) - first) / (cut - period)
        each = -(-layers // count // period) * period + 0.6
        return first + (each - period) * layer, mebibytes(plan[4]) + (each - layers + cut) * layer

    def chain(
        self, count: int, flags: list[str], rooms: tuple[float, float], tag: str = ""
    ) -> Side:
        self.network()
        names = [f"helper{at}{tag}" for at in range(1, count)]
        for name in names:
            self.helper(name, rooms[0])
        more = ["--with", ",".join(names), "--memory", f"{rooms[1]:.0f}MiB"]
        side = self.serve(f"owner{tag}", *flags, *more)
        print(self.nodes[side.name].wait("layers 1 to .*")[0], flush=True)
        return side

    def pair(self, count: int, flags: list[str]) -> list[Side]:
        """The whole model, and a chain of so many stages."""
        chain = self.chain(count, flags, self.rooms(count, flags))
        self.network()
        return [self.serve("whole", *flags), chain]

    def compare(self, name: str, sides: list[Side], measure: Callable[[Side, int], float]) -> None:
        figures: list[list[float]] = [[], []]
        for turn in range(self.given.rounds):
            for at in (turn % 2, 1 - turn % 2):
                figures[at].append(measure(sides[at], turn + 1))
        ratios = [ours / other for other, ours in zip(*figures, strict=True)]
        print(f"{name}: {spread(figures[1], 1)}, {sides[0].name} {spread(figures[0], 1)}")
        print(f"  ratio {spread(ratios, 2)}", flush=True)

    def prompt(self) -> None:
        def measure(side: Side, seed: int) -> float:
            answer = side.ask(words(3850, seed), 1)
            return answer.prompt / answer.times[0]

        sides = self.pair(2, ["--context", "8192", "--parallel", "1"])
        self.compare("a prompt of 4,000 tokens, tokens/s", sides, measure)

    def groups(self) -> None:
        sides = self.pair(2, ["--context", "2048", "--parallel", "8"])
        for count in (4, 8):

            def measure(side: Side, seed: int, count: int = count) -> float:
                texts = [prose(seed + at) for at in range(count)]
                begin = time.perf_counter()
                with ThreadPoolExecutor(count) as pool:
                    tokens = sum(pool.map(lambda text: side.ask(text, 96).tokens, texts))
                return tokens / (time.perf_counter() - begin)

            self.compare(f"{count} answers at once, tokens/s", sides, measure)

    def stages(self) -> None:
        sides = self.pair(4, ["--context", "4096", "--parallel", "1"])
        self.compare("one answer, tokens/s", sides, lambda it, seed: it.ask(prose(seed), 48).rate())

    def memory(self) -> None:
        flags = ["--context", "2048", "--parallel", "4"]
        side = self.chain(3, flags, self.rooms(3, flags))
        plan = self.nodes["owner"].wait("layers 1 to .*")[0]
        peaks: dict[str, float] = {}

        def note_peaks(_: Answer) -> bool:
            # The state of an ended request comes on top, and has room of its own.
            for name in ("helper1", "helper2", "owner"):
                peaks[name] = self.peak(name)
            return True

        side.ask(words(1880, 1), 64, is_enough=lambda it: bool(it.times) and note_peaks(it))
        for name, size in re.findall(rf"(helper\d|here) \({SIZE}", plan):
            planned, used = mebibytes(size), peaks[name.replace("here", "owner")]
            print(f"{name}: {planned:.0f} MiB planned, {used:.0f} used, {planned / used:.2f}")

    def pause(self) -> None:
        flags = ["--context", "2048", "--parallel", "1"]
        rooms = self.rooms(3, flags)
        for how in (signal.SIGKILL, signal.SIGSTOP):
            pauses = [self.strike(how, flags, rooms, at) for at in range(self.given.rounds)]
            longest, first = zip(*pauses, strict=True)
            print(f"pause after {how.name}: {spread(longest, 1)} s")
            print(f"  the first loading and reading: {statistics.median(first):.1f} s", flush=True)

    def strike(
        self, how: signal.Signals, flags: list[str], rooms: tuple[float, float], turn: int
    ) -> tuple[float, float]:
        """The pause of an answer, and what loading the stages and reading its prompt have taken."""
        tag = f"{how.name.lower()}{turn}"
        side = self.chain(3, flags, rooms, tag)
        log = self.nodes[side.name].log.read_text()
        planned, loaded = (clock(log, it) for it in ("layers 1 to .*expect", " helps with"))
        self.helper(f"spare{tag}", rooms[0])
        time.sleep(2)

        def strike_once(answer: Answer) -> bool:
            if len(answer.times) == 10:
                self.nodes[f"helper{1 + turn % 2}{tag}"].process.send_signal(how)
            return False

        answer = side.ask(f"{words(100, turn)}. {prose(turn)}", 64, is_enough=strike_once)
        self.nodes[side.name].wait(f"spare{tag} helps")
        self.stop()
        pause = max(after - before for before, after in itertools.pairwise(answer.times))
        return pause, loaded - planned + answer.times[0]

    def stop(self) -> None:
        for node in self.nodes.values():
            node.close()


def clock(log: str, pattern: str) -> float:
    """The time of day of the first line with this pattern, in seconds."""
    found = re.search(rf"(\d\d):(\d\d):([\d.]+).*{pattern}", log)
    if not found:
        raise RuntimeError(f"no line of the log has {pattern}:\n{log}")
    return int(found[1]) * 3600 + int(found[2]) * 60 + float(found[3])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    known = ["prompt", "groups", "stages", "memory", "pause"]
    parser.add_argument("model")
    parser.add_argument("parts", nargs="+", choices=known, metavar="PART")
    parser.add_argument("--node", default="target/release/mesh-node")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--period", type=int, default=1, help="of the model's kinds of layers")
    given = parser.parse_intermixed_args()
    for part in given.parts:
        with tempfile.TemporaryDirectory() as folder:
            run = Run(given, folder)
            try:
                getattr(run, part)()
            finally:
                run.stop()


if __name__ == "__main__":
    main()
