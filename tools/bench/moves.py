"""A conversation moves between two providers with its cache, while a third node asks."""

import json
import os
import re
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from itertools import pairwise
from pathlib import Path

from sides import Lab
from speed import spread, words

# A figure in words, and whether it meets its aim.
Figure = tuple[str, bool]
# An answer is disturbed after so many pieces, and is read for so many more once it has moved.
PIECES = 24
# More than a provider writes while the largest cache is copied.
ANSWER_MAX = 3_000
# The tokens that end an answer of SmolLM2 and Granite.
ENDS = {"0": -100, "2": -100}
# A new provider reads the user's question, and with `exact` also a chunk of the last prompt.
REREAD_MAX = 200
WAIT_MAX = 120


@dataclass
class Turn:
    """Times are seconds since the request."""

    texts: list[str] = field(default_factory=list)
    pieces: list[float] = field(default_factory=list)
    moves: list[float] = field(default_factory=list)
    witnesses: int = 0
    prompt: int = 0
    cached: int = 0

    def pause(self) -> float:
        return max(later - earlier for earlier, later in pairwise(self.pieces))

    def after_move(self) -> list[float]:
        return [it for it in self.pieces if self.moves and it > self.moves[-1]]

    def take(self, line: bytes, now: float) -> None:
        self.moves += [now] * line.startswith(b": served by")
        self.witnesses += line.startswith(b": seen by")
        event = json.loads(line[6:]) if line.startswith(b"data: {") else {}
        if event.get("error"):
            sys.exit(f"The answer failed: {event}")
        for choice in event.get("choices") or []:
            if text := choice["delta"].get("content") or choice["delta"].get("reasoning_content"):
                self.texts.append(text)
                self.pieces.append(now)
        if usage := event.get("usage"):
            self.prompt = usage["prompt_tokens"]
            self.cached = usage["prompt_tokens_details"]["cached_tokens"]


def until(what: str, holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WAIT_MAX
    while not holds():
        if time.monotonic() > deadline:
            sys.exit(f"Timed out waiting until {what}.")
        time.sleep(0.1)


def cpu_seconds(pid: int) -> float:
    """Of a process and its running descendants. Only Linux has these files."""
    user, system = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[11:13]
    lists = [it.read_text() for it in Path(f"/proc/{pid}/task").glob("*/children")]
    below = sum(cpu_seconds(int(child)) for child in " ".join(lists).split())
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK") + below


class House:
    """`home` has the conversation, and `spare` has never seen it."""

    def __init__(self, lab: Lab, length: int, *flags: str) -> None:
        os.environ["MESH_LOG"] = "warn,request=debug"
        self.lab, self.flags = lab, ("--model", lab.model, "--threads", "1", *flags)
        self.messages = [{"role": "system", "content": words(length, 0)}]
        self.home = lab.serve("one", lab.program, *self.flags)
        self.asker = lab.join(self.home, "asker")
        # The first reading has no rival.
        self.first = self.say(PIECES)
        self.spare = lab.join(self.home, "two", *self.flags)
        self.processes = {"one": lab.children[0], "two": lab.children[-1]}
        self.meet()

    def meet(self) -> None:
        def is_connected() -> bool:
            peers = json.loads(self.spare.run("status", "--json"))["peers"]
            return len(peers) == 2

        until("the spare has met its peers", is_connected)
        node = json.loads(self.spare.run("status", "--json"))["node"]

        def is_offered() -> bool:
            peers = json.loads(self.asker.run("status", "--json"))["peers"]
            return any(node in it.values() and it["models"] for it in peers)

        until("the asker knows the spare's model", is_offered)

    def swap(self) -> None:
        """The conversation has moved. Its old provider restarts, and so forgets it."""
        left, self.home = self.home.name, self.spare
        self.processes[left].kill()
        self.processes[left].wait()
        self.spare = self.lab.serve(left, self.lab.program, *self.flags)
        self.processes[left] = self.lab.children[-1]
        self.spare.run("resume")
        self.meet()

    def ask(self, tokens: int, disturb: Callable[[], object] | None = None) -> Turn:
        body: dict[str, object] = {"model": self.asker.model, "messages": self.messages}
        body |= {"stream": True, "stream_options": {"include_usage": True}}
        body |= {"max_tokens": tokens, "temperature": 1, "seed": 1, "logit_bias": ENDS}
        turn, begin = Turn(), time.perf_counter()
        disturbed: Future[object] | None = None
        with (
            ThreadPoolExecutor() as pool,
            self.asker.post(self.asker.port, "/v1/chat/completions", body) as it,
        ):
            for line in it:
                turn.take(line, time.perf_counter() - begin)
                is_ready = len(turn.pieces) >= PIECES and (turn.witnesses or disturb != self.kill)
                if disturb and not disturbed and is_ready:
                    disturbed = pool.submit(disturb)
                if disturbed and len(turn.after_move()) >= PIECES:
                    break
        if disturbed:
            disturbed.result()
        if len(turn.moves) != bool(disturb):
            sys.exit(f"The answer moved {len(turn.moves)} times.")
        return turn

    def say(self, tokens: int, disturb: Callable[[], object] | None = None) -> Turn:
        self.messages.append({"role": "user", "content": "Go on with a long story."})
        turn = self.ask(tokens, disturb)
        self.messages.append({"role": "assistant", "content": "".join(turn.texts[:PIECES])})
        return turn

    def logged(self, step: str) -> int:
        """The tokens in the spare's last line about a step."""
        log = (self.lab.folder / f"{self.spare.name}.log").read_text()
        return int(["0", *re.findall(rf"\b{step} request=.* tokens=(\d+)", log)][-1])

    def next_turn_elsewhere(self) -> Turn:
        self.home.run("pause")
        turn = self.say(PIECES)
        self.swap()
        return turn

    def add_standby(self) -> None:
        self.asker.run("network", "set", "standby", "on")
        # A short answer asks for a standby only once, and the spare may have just started.
        until("an answer names a standby", lambda: self.say(PIECES).witnesses > 0)
        until("the standby has its copy", lambda: self.logged("copied") > 0)

    def kill(self) -> None:
        self.processes[self.home.name].kill()

    def cpu_of(self, work: Callable[[], object]) -> float:
        pid = self.processes[self.home.name].pid
        before = cpu_seconds(pid)
        work()
        return cpu_seconds(pid) - before


def counts(house: House) -> Iterator[Figure]:
    """Each way in which a cache moves. It only counts tokens, so it suits a busy machine."""
    prompt = house.first.prompt

    def has_moved(how: str) -> Figure:
        cached = house.logged("cached")
        return f"{how}: the next provider has {cached} tokens of {prompt} or more", cached >= prompt

    house.home.unload()
    turn = house.next_turn_elsewhere()
    unread = turn.prompt - turn.cached
    yield f"next turn, from a disk: {unread} of {turn.prompt} tokens read", unread <= REREAD_MAX
    turn = house.say(ANSWER_MAX, lambda: house.home.run("pause"))
    yield has_moved("pause")
    if "--exact" in house.flags:
        house.messages.pop()
        moved, unbroken = "".join(turn.texts), "".join(house.ask(2 * len(turn.texts)).texts)
        yield "exact: the moved answer is the unbroken one", unbroken.startswith(moved)
        return
    house.swap()
    house.add_standby()
    house.say(ANSWER_MAX, house.kill)
    yield has_moved("standby")


def figures(house: House) -> Iterator[Figure]:
    """The waits that a user sees, as parts of the first reading."""
    reading = house.first.pieces[0]
    print(f"{house.home.model}: {house.first.prompt} tokens, first read in {reading:.1f} s")

    def share(what: str, seconds: float, aim: float) -> Figure:
        return f"{what}: {seconds:.2f} s, {seconds / reading:.3f}", seconds <= aim * reading

    yield share("next turn elsewhere", house.next_turn_elsewhere().pieces[0], 0.1)
    for command in ["pause", "stop"]:
        turn = house.say(ANSWER_MAX, partial(house.home.run, command))
        took = turn.moves[0] - turn.pieces[PIECES - 1]
        yield share(f"longest gap at {command}, moved after {took:.1f} s", turn.pause(), 0.05)
        house.swap()
    copy = house.cpu_of(house.add_standby)
    print(f"processor time of a short turn with the standby's first copy: {copy:.1f} s")
    house.messages.append({"role": "user", "content": "Tell me more."})
    house.ask(1)
    ratios = []
    for number in range(9):
        times = {}
        for setting in ["on", "off"] if number % 2 else ["off", "on"]:
            house.asker.run("network", "set", "standby", setting)
            times[setting] = house.cpu_of(lambda: house.ask(128))
        ratios.append(times["on"] / times["off"])
    figure = f"processor time with a standby / without: {spread(ratios, 2)}"
    yield figure, statistics.median(ratios) <= 1.05
    house.asker.run("network", "set", "standby", "on")
    turn = house.ask(ANSWER_MAX, house.kill)
    beyond = turn.after_move()[0] - turn.moves[0]
    yield share(f"kill -9: a gap of {turn.pause():.2f} s; after the takeover", beyond, 0.05)
