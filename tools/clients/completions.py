"""Presses Tab in real shells: completions.py PROGRAM."""

import os
import pty
import select
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

# How each shell starts, and what it needs before it loads the completions.
SHELLS = {
    "bash": (["--norc"], "true"),
    "zsh": (["--no-rcs"], "autoload compinit; compinit -u"),
    "fish": (["--no-config"], "true"),
}
CASES = {
    "tick": "ticket",
    "ticket rev": "ticket revoke",
    "ticket new --contr": "ticket new --controller",
    "co-owner --ye": "co-owner --yes",
    "serve --engine scr": "serve --engine scripted",
}
WAIT_SECS = 60


def enter(terminal: int, line: str) -> str:
    """Types a command at the next prompt, and returns the arguments that the program got."""
    os.write(terminal, f"{line}\n".encode())
    shown = b""
    while b">>" not in shown.partition(b"<<")[2]:
        if not select.select([terminal], [], [], WAIT_SECS)[0]:
            sys.exit(f"no answer to {line!r}: {shown!r}")
        shown += os.read(terminal, 4096)
    return shown.partition(b"<<")[2].partition(b">>")[0].decode()


def check(program: str, shell: str, folder: Path) -> None:
    (folder / "script").write_bytes(subprocess.check_output([program, "completions", shell]))
    (folder / "mesh-node").write_text('#!/bin/sh\necho "<<$*>>"\n')
    (folder / "mesh-node").chmod(0o755)
    flags, setup = SHELLS[shell]
    variables = {"HOME": str(folder), "PATH": f"{folder}:{os.environ['PATH']}", "TERM": "dumb"}
    child, terminal = pty.fork()
    if child == 0:
        os.execvpe(shell, [shell, *flags, "-i"], variables)
    try:
        enter(terminal, f"{setup}; source ~/script; mesh-node")
        for typed, expected in CASES.items():
            completed = enter(terminal, f"mesh-node {typed}\t")
            if completed != expected:
                sys.exit(f"{shell} completes {typed!r} to {completed!r}, not to {expected!r}")
    finally:
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)
    print(f"completions: {shell} ok")


if __name__ == "__main__":
    for name in SHELLS:
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as home:
            check(sys.argv[1], name, Path(home))
