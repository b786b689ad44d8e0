#!/usr/bin/env python3
"""Compares the resident memory of a mesh-node with that of llama.cpp's own server, on Linux.

    tools/bench/serving.py MODEL.gguf [--node target/release/mesh-node] [--json FILE]

Both load the same file with the same number of threads and answer the same questions. llama-server
is the program that LLAMA_SERVER names, or that of the Python package xllamacpp. Prints the memory of
the server with its defaults, and of the node with its engine, and the time of a conversation's
second turn, with the ratio of the two: above 1.00 the node is better. speed.py measures speed.
"""

import argparse
import http.client
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

WORDS = (
    "river stone lantern market winter garden sailor copper thunder meadow bridge candle forest "
    "harbour silver mountain village orchard kettle window compass feather saddle barley cellar"
).split()
# Tokens of each answer: some seconds of reading.
ANSWER = 48


def words(count, seed):
    """So many words that no other seed begins with."""
    state, out = seed * 2654435761 % 2**32, []
    for _ in range(count):
        state = (state * 1103515245 + 12345) % 2**31
        out.append(WORDS[(state >> 16) % len(WORDS)])
    return " ".join(out)


class Target:
    """An endpoint that speaks the OpenAI API."""

    def __init__(self, name, port, model):
        self.name, self.port, self.model = name, port, model

    def ask(self, text, tokens, before=()):
        """Seconds to the first token and to the end, and how many tokens there were."""
        body = {
            "model": self.model,
            "messages": [*before, {"role": "user", "content": text}],
            "max_tokens": tokens,
            "temperature": 0,
            "stream": True,
            "stream_options": {"include_usage": True},
        }
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=600)
        begin, first, count = time.perf_counter(), None, 0
        connection.request(
            "POST", "/v1/chat/completions", json.dumps(body), {"Content-Type": "application/json"}
        )
        response = connection.getresponse()
        if response.status != 200:
            sys.exit(f"{self.name}: {response.status} {response.read()[:300]}")
        for line in response:
            if not line.startswith(b"data: {"):
                continue
            event = json.loads(line[6:])
            if event.get("error"):
                sys.exit(f"{self.name}: {event}")
            choices = event.get("choices") or [{}]
            if first is None and (choices[0].get("delta") or {}).get("content"):
                first = time.perf_counter() - begin
            if event.get("usage"):
                count = event["usage"]["completion_tokens"]
        connection.close()
        end = time.perf_counter() - begin
        return first or end, end, count

    def together(self, texts, tokens):
        """Asks all at once: tokens per second, and the median time to the first token."""
        results = [None] * len(texts)

        def one(at):
            results[at] = self.ask(texts[at], tokens)

        threads = [threading.Thread(target=one, args=(at,)) for at in range(len(texts))]
        begin = time.perf_counter()
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        if None in results:
            sys.exit(f"{self.name}: a request failed")
        took = time.perf_counter() - begin
        return sum(r[2] for r in results) / took, sorted(r[0] for r in results)[len(results) // 2]


def until_ready(port, path, what, seconds=120):
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        try:
            connection = http.client.HTTPConnection("127.0.0.1", port, timeout=5)
            connection.request("GET", path)
            response = connection.getresponse()
            if response.status == 200 and what in response.read():
                return
        except OSError:
            pass
        time.sleep(0.1)
    sys.exit(f"port {port} is not ready after {seconds} s")


# llama-server without its program: the same server inside of a Python process.
EMBEDDED = """
import sys, time, xllamacpp
params = xllamacpp.CommonParams()
params.model.path, params.mmproj.path = sys.argv[1:3]
threads, parallel, context, port = map(int, sys.argv[3:])
params.cpuparams.n_threads = params.cpuparams_batch.n_threads = threads
params.n_parallel, params.n_ctx = parallel, context
params.kv_unified, params.hostnames, params.port = True, ["127.0.0.1"], port
server = xllamacpp.Server(params)
time.sleep(10**6)
"""


def llama_server(model, threads, port, children, parallel, context, projector=""):
    """A context of 0 is the model's own."""
    parallel, context = str(parallel), str(context)
    program = os.environ.get("LLAMA_SERVER")
    if program:
        command = [program, "-m", model, "-t", str(threads), "-np", parallel, "-c", context]
        command += ["--host", "127.0.0.1", "--port", str(port), "-kvu"]
        command += ["--mmproj", projector] if projector else []
    else:
        command = [sys.executable, "-c", EMBEDDED, model, projector, str(threads), parallel, context]
        command.append(str(port))
    quiet = subprocess.DEVNULL
    children.append(subprocess.Popen(command, stdout=quiet, stderr=quiet, stdin=quiet))
    until_ready(port, "/v1/models", b"data")


def nodes(program, model, threads, folder, ports, children, listed=None):
    """Two nodes: one serves, the other one is asked."""
    listed = (listed or Path(model).stem).encode()
    serving, asked = ports

    def start(name, port, *more):
        command = [program, "--home", f"{folder}/{name}", "serve", "--api", f"127.0.0.1:{port}"]
        command += ["--console", "127.0.0.1:0", "--listen", "127.0.0.1:0", *more]
        log = open(f"{folder}/{name}.log", "w")
        children.append(subprocess.Popen(command, stdout=log, stderr=log))
        until_ready(port, "/v1/models", b"data")

    start("serving", serving, "--model", model, "--threads", str(threads))
    until_ready(serving, "/v1/models", listed)
    ticket = subprocess.run(
        [program, "--home", f"{folder}/serving", "ticket", "new"], capture_output=True, check=True
    )
    start("asked", asked, "--join", ticket.stdout.decode().strip())
    until_ready(asked, "/v1/models", listed)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("model")
    parser.add_argument("--node", default="target/release/mesh-node")
    parser.add_argument("--threads", type=int, default=len(os.sched_getaffinity(0)))
    parser.add_argument("--words", type=int, default=150, help="of each request")
    parser.add_argument("--json")
    given = parser.parse_args()
    model = str(Path(given.model).resolve())
    children = []
    with tempfile.TemporaryDirectory() as folder:
        try:
            llama_server(model, given.threads, 19401, children, 4, 0)
            nodes(given.node, model, given.threads, folder, (19402, 19403), children)
            targets = (
                Target("llama-server", 19401, Path(model).stem),
                Target("mesh-node", 19403, Path(model).stem),
            )
            rows = compare_memory(targets, [child.pid for child in children[:2]], given.words)
        finally:
            for child in children:
                child.kill()
                child.wait()
    print(f"{'':44}{'llama-server':>14}{'mesh-node':>12}{'ratio':>8}")
    for name, theirs, ours, ratio in rows:
        print(f"{name:44}{theirs:>14.2f}{ours:>12.2f}{ratio:>8.2f}")
    if given.json:
        Path(given.json).write_text(json.dumps(rows))


def memory(pid, field):
    """Gigabytes that a process and its descendants have in memory, mapped files included."""
    status = Path(f"/proc/{pid}/status").read_text()
    own = int(status.split(f"{field}:")[1].split()[0]) * 1024 / 1e9
    tasks = Path(f"/proc/{pid}/task").iterdir()
    children = [child for task in tasks for child in (task / "children").read_text().split()]
    return own + sum(memory(child, field) for child in children)


def compare_memory(targets, pids, length):
    rows = []

    def row(name, field):
        theirs, ours = (memory(pid, field) for pid in pids)
        rows.append((f"{name}, GB", theirs, ours, theirs / ours))

    for target in targets:
        target.ask("Hello", 1)
    row("peak of memory until the first answer", "VmHWM")
    for target in targets:
        target.together([words(length, seed) for seed in range(1, 9)], ANSWER // 3)
    row("memory after 8 requests at once", "VmRSS")
    row("peak of memory", "VmHWM")
    theirs, ours = (second_turn(target, 2 * length) for target in targets)
    rows.append(("second turn of a conversation, s", theirs, ours, theirs / ours))
    return rows


def second_turn(target, length):
    """The median time to the first token. The answer before it comes back without its reasoning."""
    times = []
    for seed in range(101, 104):
        question = words(length, seed)
        target.ask(question, 8)
        before = [{"role": "user", "content": question}, {"role": "assistant", "content": "Yes."}]
        times.append(target.ask("Why?", 1, before)[1])
    return sorted(times)[1]


if __name__ == "__main__":
    main()
