#!/usr/bin/env python3
"""Years of chats on two linked nodes with copies: saving, listing, copying and idle traffic.

It counts the bytes on loopback, so run it in a network namespace of its own.
"""

import argparse
import http.client
import json
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import running

CHATS = "/console/chat/conversations"
TURN = [{"role": "user", "content": "why " * 50}, {"role": "assistant", "content": "so. " * 1000}]


class Node(running.Node):
    """A running node, and its user's page."""

    def __init__(self, program: str, home: Path) -> None:
        super().__init__(program, home)
        self.address, self.key = self.page.removeprefix("http://"), ""
        link = self.query("console", "--open")["link"].split("#")[1]
        self.key = self.ask("POST", "/api/login", {"link": link})["key"]

    def query(self, *words: str) -> dict[str, Any]:
        return dict(json.loads(self.run("--json", *words)))

    def ask(self, method: str, path: str, body: object = None) -> dict[str, Any]:
        headers = {
            "origin": f"http://{self.address}",
            "content-type": "application/json",
            "authorization": f"Bearer {self.key}",
        }
        with closing(http.client.HTTPConnection(self.address)) as connection:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            answer = dict(json.load(connection.getresponse()))
        assert "error" not in answer, answer
        return answer

    def add(self, chat: int, parent: str | None = None, turns: int = 1) -> str:
        body = {"parent": parent, "messages": TURN * turns}
        return str(self.ask("POST", f"{CHATS}/{chat:016x}/messages", body)["ids"][-1])


def seconds(work: Callable[[], object]) -> float:
    begin = time.monotonic()
    work()
    return time.monotonic() - begin


def traffic() -> int:
    return int(Path("/proc/net/dev").read_text().split("lo:")[1].split()[0])


def measure_copies(tower: Node, laptop: Node, count: int) -> None:
    for chat in range(count):
        (tower, laptop)[chat % 2].add(1 << 32 | chat)
    laptop.query("join", tower.query("invite", "anna")["link"])
    laptop.query("conversations", "link", tower.query("conversations", "link")["code"])
    tower.query("conversations", "copies", "on")
    begin = time.monotonic()
    for node in tower, laptop:
        while sum("computer" not in it for it in node.ask("GET", CHATS)["conversations"]) < count:
            time.sleep(count / 4000)
    print(f"{count} chats are on both after {time.monotonic() - begin:.0f} s")
    lists = [seconds(lambda: tower.ask("GET", f"{CHATS}?limit=200")) for _ in range(9)]
    print(f"the page's list: {statistics.median(lists) * 1000:.0f} ms")
    before = traffic()
    time.sleep(60)
    print(f"an idle minute: {(traffic() - before) / 1000:.0f} kB")


def measure_turns(tower: Node) -> None:
    tips = {turns: tower.add(turns, turns=turns) for turns in (5, 500, 5000)}
    time.sleep(10)
    costs: dict[int, list[tuple[float, int]]] = {turns: [] for turns in tips}
    for _ in range(21):
        for turns, all_costs in costs.items():
            before, begin = traffic(), time.monotonic()
            tips[turns] = tower.add(turns, tips[turns])
            took = time.monotonic() - begin
            time.sleep(0.5)
            all_costs.append((took, traffic() - before))
    for turns, all_costs in costs.items():
        took, sent = (statistics.median(it) for it in zip(*all_costs, strict=True))
        print(f"a turn after {turns}: saved in {took * 1000:.1f} ms, {sent / 1000:.0f} kB sent")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("node")
    parser.add_argument("--chats", type=int, default=20_000)
    arguments = parser.parse_args()
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with (
        tempfile.TemporaryDirectory() as folder,
        closing(Node(arguments.node, Path(folder, "tower"))) as tower,
        closing(Node(arguments.node, Path(folder, "laptop"))) as laptop,
    ):
        measure_copies(tower, laptop, arguments.chats)
        measure_turns(tower)


if __name__ == "__main__":
    main()
