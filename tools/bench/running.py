"""A node on loopback, for the benchmarks and checks."""

import re
import subprocess
import sys
import time
from pathlib import Path

WAIT_SECONDS = 300


class Node:
    """Starts a node on free ports, with its log beside its home, and waits until it is ready."""

    def __init__(self, program: str, home: Path, *flags: str) -> None:
        self.command, self.log = [program, "--home", str(home)], Path(f"{home}.log")
        ports = [f"--{name}=127.0.0.1:0" for name in ("api", "console", "listen")]
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                [*self.command, "serve", *ports, *flags], stdout=log, stderr=log
            )
        self.wait("(?m)^ready")
        self.port = int(self.wait(r"(?m)^api \S+:(\d+)")[1])
        self.api = f"http://127.0.0.1:{self.port}"
        self.page = self.wait(r"(?m)^management (\S+)")[1]

    def wait(self, pattern: str) -> re.Match[str]:
        """The first match in its log."""
        end = time.monotonic() + WAIT_SECONDS
        while not (found := re.search(pattern, log := self.log.read_text())):
            if self.process.poll() is not None or time.monotonic() > end:
                self.close()
                sys.exit(f"{self.log} lacks {pattern}:\n{log}")
            time.sleep(0.1)
        return found

    def run(self, *words: str) -> str:
        return subprocess.check_output([*self.command, *words], stderr=subprocess.PIPE, text=True)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
