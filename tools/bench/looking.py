"""What a console costs a node: instructions, counted by callgrind.

looking.py PROGRAM, a release build of mesh-node
"""

import json
import pathlib
import re
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request

from moves import until

REQUESTS = 100
FRAMES = 50
TOKENS = 64


def serve(program: str, home: pathlib.Path) -> tuple[subprocess.Popen[str], dict[str, str]]:
    """Starts a node under callgrind. Returns it and its addresses."""
    tool = ["valgrind", "--tool=callgrind", f"--callgrind-out-file={home}/count"]
    node = [program, "--home", f"{home}/home", "--json", "serve", "--engine", "scripted"]
    model = ["--model", "scripted", "--scripted-rate", "1000000"]
    ports = ["--api", "127.0.0.1:0", "--console", "127.0.0.1:0", "--listen", "127.0.0.1:0"]
    command = tool + node + model + ports
    child = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
    assert child.stdout
    line = child.stdout.readline()
    if not line:
        raise SystemExit("the node does not start")
    return child, json.loads(line)


def is_ready(said: dict[str, str]) -> bool:
    """Callgrind slows the node so much that it may print its addresses before it is ready."""
    try:
        urllib.request.urlopen(said["api"].removesuffix("/v1") + "/readyz").close()
    except urllib.error.HTTPError:
        return False
    return True


def ask(said: dict[str, str]) -> None:
    """One streamed answer."""
    chat = {
        "model": "scripted",
        "messages": [{"role": "user", "content": "Hello"}],
        "max_tokens": TOKENS,
        "stream": True,
    }
    head = {"Content-Type": "application/json"}
    request = urllib.request.Request(
        f"{said['api']}/chat/completions", json.dumps(chat).encode(), head
    )
    with urllib.request.urlopen(request) as answer:
        assert b"[DONE]" in answer.read()


def log_in(program: str, home: pathlib.Path, said: dict[str, str]) -> dict[str, str]:
    """What the requests of a browser have once it has opened a link of the node's user."""
    command = [program, "--home", f"{home}/home", "console", "--open", "--json"]
    made = subprocess.run(command, check=True, capture_output=True)
    body = json.dumps({"link": json.loads(made.stdout)["link"].split("#")[1]}).encode()
    login = f"{said['management'].rstrip('/')}/api/login"
    request = urllib.request.Request(login, body, {"Content-Type": "application/json"})
    with urllib.request.urlopen(request) as answer:
        return {"Authorization": f"Bearer {json.load(answer)['key']}"}


def look(said: dict[str, str], known: dict[str, str], after: int) -> int:
    """One frame of a console."""
    for path in ["/api/status", f"/api/activity?after={after}"]:
        request = urllib.request.Request(said["management"].rstrip("/") + path, headers=known)
        with urllib.request.urlopen(request) as answer:
            frame = json.load(answer)
    return int(frame["next"])


class Counter:
    """The instructions of a process, from one moment on."""

    def __init__(self, node: subprocess.Popen[str], home: pathlib.Path) -> None:
        self.pid, self.home = str(node.pid), home
        self.begin()

    def begin(self) -> None:
        """Counts from now on."""
        self.control("--zero")
        self.began = time.monotonic()

    def end(self) -> tuple[int, float]:
        """The instructions, and how many seconds they took."""
        took = time.monotonic() - self.began
        self.control("--dump")
        newest = max(self.home.glob("count.*"), key=lambda it: int(it.suffix[1:]))
        found = re.search(r"^(?:totals|summary): (\d+)", newest.read_text(), re.MULTILINE)
        assert found, newest
        return int(found[1]), took

    def control(self, what: str) -> None:
        """Tells callgrind to do something."""
        subprocess.run(["callgrind_control", what, self.pid], check=True, capture_output=True)


def main() -> None:
    """Prints what a request and a frame cost."""
    with tempfile.TemporaryDirectory() as folder:
        home = pathlib.Path(folder)
        node, said = serve(sys.argv[1], home)
        try:
            until("the node is ready", lambda: is_ready(said))
            known = log_in(sys.argv[1], home, said)
            after = look(said, known, 0)
            for _ in range(REQUESTS // 5):
                ask(said)
            counter = Counter(node, home)
            time.sleep(5)
            idle, took = counter.end()
            each_second = idle / took
            counter.begin()
            for _ in range(REQUESTS):
                ask(said)
            count, took = counter.end()
            request = (count - each_second * took) / REQUESTS
            counter.begin()
            for _ in range(FRAMES):
                after = look(said, known, after)
            count, took = counter.end()
            frame = (count - each_second * took) / FRAMES
        finally:
            node.terminate()
            node.wait()
    print(f"a request of {TOKENS} tokens: {request:,.0f} instructions")
    print(f"a frame of a console: {frame:,.0f} instructions, as {frame / request:.2f} requests")
    print(f"at ten frames and 1,000 requests a second: {frame / request / 100:.2%} more")


main()
