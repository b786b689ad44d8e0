#!/usr/bin/env python3
"""Measures the first token of a long prompt when two nodes share its prefill, on Linux.

    unshare --map-root-user --net tools/bench/prefill.py PROGRAM MODEL.gguf TOKENS [CASE...]

loopback   the helper is on loopback
wifi       it is behind a path of 160 Mbit/s with a round trip of 3 ms
slow       the same at 2 Mbit/s, which is too slow to help
short      the prompt has 300 tokens
early      the helper is killed as soon as it is named
late       it is killed halfway

Each node has one thread. The cases take turns with one node alone, and must write the same text.
"""

import argparse
import itertools
import json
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
KILL_AT = {"early": (b": seen by",), "late": tuple(b" 5%d %%" % n for n in range(10))}
# Each key has its own cache, so all cases can use one prompt.
KEYS = itertools.count()


@dataclass
class Result:
    seconds: float
    turn: Turn
    is_shared: bool


class Pair:
    """`tower` is asked, and `laptop` starts anew for each request."""

    def __init__(self, lab: Lab, link: Link, there: list[str]) -> None:
        self.lab, self.link, self.there = lab, link, there
        self.tower = self.serve("tower", [], NEAR)
        self.tower.run("network", "set", "shared-prefill", "on")

    def serve(self, name: str, within: list[str], host: str, *more: str) -> Side:
        port, command = next(PORTS), [self.lab.program, "--home", str(self.lab.folder / name)]
        side = Side(name, port, Path(self.lab.model).stem, command, port)
        flags = ["--api", f"127.0.0.1:{port}", "--console", "127.0.0.1:0", "--listen", f"{host}:0"]
        flags += ["--model", self.lab.model, "--threads", "1", "--context", "16384"]
        # Two nodes that time the kernels could choose differently, and so round differently.
        self.lab.start(name, [*within, *command, "serve", *flags, "--kernels", "mesh-node", *more])

        def is_ready() -> bool:
            try:
                return bool(json.loads(side.run("ps", "--json"))["models"])
            except RuntimeError:
                return False

        until(f"{name} has loaded the model", is_ready)
        return side

    def helpers(self) -> int:
        peers = json.loads(self.tower.run("status", "--json"))["peers"]
        return sum(bool(it["fresh"] and it["models"]) for it in peers)

    def ask(self, text: str, kill_at: tuple[bytes, ...] = ()) -> Result:
        body: dict[str, object] = {"model": self.tower.model, "max_tokens": 16, "temperature": 0}
        body |= {"messages": [{"role": "user", "content": text}], "logit_bias": ENDS}
        body |= {"stream": True, "stream_options": {"include_usage": True}}
        key = self.tower.run("keys", "new", "--name", f"bench-{next(KEYS)}").strip()
        turn, is_shared, begin = Turn(), False, time.perf_counter()
        with self.tower.post(self.tower.port, "/v1/chat/completions", body, key) as response:
            for line in response:
                turn.take(line, time.perf_counter() - begin)
                is_shared |= line.startswith(b": status Reading on ")
                if any(it in line for it in kill_at):
                    self.lab.children[-1].kill()
        if turn.cached:
            sys.exit(f"{turn.cached} tokens were cached.")
        return Result(turn.pieces[0], turn, is_shared)

    def together(self, case: str, text: str) -> Result:
        self.link.bytes_per_second = 1e9
        within, host = (self.there, FAR) if case in MEGABITS else ([], NEAR)
        ticket = self.tower.run("ticket", "new").strip()
        self.serve(f"laptop-{next(KEYS)}", within, host, "--join", ticket)
        until("tower knows its helper", lambda: self.helpers() == 1)
        # The node measures a new model's speed in the background.
        time.sleep(5)
        self.link.bytes_per_second = MEGABITS.get(case, 1_000) * 125e3
        result = self.ask(text, KILL_AT.get(case, ()))
        self.lab.children[-1].terminate()
        self.lab.children[-1].wait()
        until("the helper has left", lambda: self.helpers() == 0)
        return result


def measure(pair: Pair, tokens: int, cases: list[str], rounds: int) -> bool:
    few, many = (pair.ask(words(count, 0)).turn.prompt for count in (50, 150))
    ratios: dict[str, list[float]] = {case: [] for case in cases}
    is_same = True
    for seed in range(1, rounds + 1):
        alone: dict[str, Result] = {}
        for case in cases:
            length = 300 if case == "short" else tokens
            text = words(50 + (length - few) * 100 // (many - few), seed)
            before = alone[text] = alone.get(text) or pair.ask(text)
            it = pair.together(case, text)
            ratios[case].append(it.seconds / before.seconds)
            is_equal = it.turn.texts == before.turn.texts
            is_same &= is_equal
            print(
                f"({case}: {it.turn.prompt} tokens, {it.seconds:.1f} s of {before.seconds:.1f} s,"
                f" {'a' if it.is_shared else 'no'} helper, {'same' if is_equal else 'OTHER'} text)"
            )
    for case, all_rounds in ratios.items():
        print(f"{case:10}{spread(all_rounds, 2):24}aim {AIMS[case]}")
    return is_same


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("program")
    parser.add_argument("model")
    parser.add_argument("tokens", type=int)
    parser.add_argument("cases", nargs="*", default=list(AIMS))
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
