#!/usr/bin/env python3
"""Measures the first token of a long prompt when two nodes share its prefill, on Linux.

    unshare --map-root-user --net tools/bench/prefill.py PROGRAM MODEL.gguf TOKENS [CASE...]

loopback   the helper is on loopback
wifi       it is behind a path of 160 Mbit/s with a round trip of 3 ms
slow       the same at 2 Mbit/s, which is too slow to help
short      the prompt has 300 tokens
early      the helper is killed as soon as it is named
late       it is killed halfway
NUMBER     there is no helper, and this is the setting `batch`

Each node has one thread. The cases take turns with one node alone, and must write the same text.
"""

import argparse
import itertools
import json
import os
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from moves import ENDS, Turn, until
from sides import PORTS, Lab, Side
from speed import spread, words
from tunnel import FAR, NEAR, Link, connected

# The highest acceptable time, as a share of one node alone.
AIMS = {"loopback": 0.6, "wifi": 0.65, "slow": 1.1, "short": 1.1, "early": 1.1, "late": 1.1}
MEGABITS = {"wifi": 160, "slow": 2}
# A line of the stream at which the helper is killed.
KILL_AT = {"early": (b": helped by",), "late": tuple(b" 5%d %%" % n for n in range(10))}
HOMES = itertools.count()


@dataclass
class Result:
    seconds: float
    turn: Turn
    is_shared: bool


def is_machine_idle() -> bool:
    def ticks() -> list[int]:
        return [int(it) for it in Path("/proc/stat").read_text().split()[1:4]]

    before = sum(ticks())
    time.sleep(1)
    return sum(ticks()) - before < os.sysconf("SC_CLK_TCK") // 5


@dataclass
class Pair:
    """Starts new nodes for each request, because a cache's other contents affect rounding."""

    lab: Lab
    link: Link
    there: list[str]

    def serve(self, within: list[str], host: str, *more: str) -> Side:
        name, port = f"node-{next(HOMES)}", next(PORTS)
        command = [self.lab.program, "--home", str(self.lab.folder / name)]
        side = Side(name, port, Path(self.lab.model).stem, command, port)
        flags = ["--api", f"127.0.0.1:{port}", "--console", "127.0.0.1:0", "--listen", f"{host}:0"]
        flags += ["--model", self.lab.model, "--threads", "1", "--context", "16384"]
        # Batch sizes depend on timing, and llama.cpp's kernels round differently for each.
        self.lab.start(name, [*within, *command, "serve", *flags, "--kernels", "mesh-node", *more])

        def is_ready() -> bool:
            try:
                return bool(json.loads(side.run("ps", "--json"))["models"])
            except RuntimeError:
                return False

        until(f"{name} has loaded the model", is_ready)
        return side

    def ask(self, asked: Side, text: str, kill_at: tuple[bytes, ...] = ()) -> Result:
        """Times one request, and then stops all nodes."""
        body: dict[str, object] = {"model": asked.model, "max_tokens": 16, "temperature": 0}
        body |= {"messages": [{"role": "user", "content": text}], "logit_bias": ENDS}
        body |= {"stream": True, "stream_options": {"include_usage": True}}
        # A new node measures its speed in the background.
        until("the machine is idle", is_machine_idle)
        turn, is_shared, begin = Turn(), False, time.perf_counter()
        with asked.post(asked.port, "/v1/chat/completions", body) as response:
            for line in response:
                turn.take(line, time.perf_counter() - begin)
                is_shared |= line.startswith(b": status Reading on ")
                if any(it in line for it in kill_at):
                    self.lab.children[-1].kill()
        if kill_at and self.lab.children[-1].poll() is None:
            sys.exit("The helper was never killed.")
        self.link.bytes_per_second = 1e9
        while self.lab.children:
            child = self.lab.children.pop()
            child.terminate()
            child.wait()
        return Result(turn.pieces[0], turn, is_shared)

    def alone(self, text: str, *flags: str) -> Result:
        return self.ask(self.serve([], NEAR, *flags), text)

    def together(self, case: str, text: str) -> Result:
        asked = self.serve([], NEAR)
        asked.run("network", "set", "shared-prefill", "on")
        within, host = (self.there, FAR) if case in MEGABITS else ([], NEAR)
        self.serve(within, host, "--join", asked.run("ticket", "new").strip())

        def has_helper() -> bool:
            peers = json.loads(asked.run("status", "--json"))["peers"]
            return any(it["fresh"] and it["models"] for it in peers)

        until("the helper has joined", has_helper)
        self.link.bytes_per_second = MEGABITS.get(case, 1_000) * 125e3
        return self.ask(asked, text, KILL_AT.get(case, ()))


def measure(pair: Pair, tokens: int, cases: list[str], rounds: int) -> bool:
    few, many = (pair.alone(words(count, 0)).turn.prompt for count in (50, 150))
    ratios: dict[str, list[float]] = {case: [] for case in cases}
    is_same = True
    for seed in range(1, rounds + 1):
        alone: dict[str, Result] = {}
        for case in cases:
            length = 300 if case == "short" else tokens
            text = words(50 + (length - few) * 100 // (many - few), seed)
            before = alone[text] = alone.get(text) or pair.alone(text)
            it = pair.alone(text, "--batch", case) if case.isdigit() else pair.together(case, text)
            ratios[case].append(it.seconds / before.seconds)
            is_equal = it.turn.texts == before.turn.texts
            is_same &= is_equal
            print(
                f"({case}: {it.turn.prompt} tokens, {it.seconds:.1f} s of {before.seconds:.1f} s,"
                f" {'a' if it.is_shared else 'no'} helper, {'same' if is_equal else 'OTHER'} text)"
            )
    for case, all_rounds in ratios.items():
        print(f"{case:10}{spread(all_rounds, 2):24}{f'aim {AIMS[case]}' if case in AIMS else ''}")
    return is_same


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("program")
    parser.add_argument("model")
    parser.add_argument("tokens", type=int)
    parser.add_argument("cases", nargs="*", default=[*AIMS, "128", "2048"])
    parser.add_argument("--rounds", type=int, default=3)
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, connected(0.0015) as (link, there):
        lab = Lab(given.model, given.program, 1, Path(folder))
        try:
            is_same = measure(Pair(lab, link, there), given.tokens, given.cases, given.rounds)
        finally:
            lab.close()
    if not is_same:
        sys.exit("A shared prefill changed the text.")


if __name__ == "__main__":
    main()
