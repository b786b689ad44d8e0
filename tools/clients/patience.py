"""Real coding agents wait for a slow reading and a slow tool call, through one hop.

Each must finish with one request for both. Run it in a network namespace: `make long-agents`.
"""

import argparse
import json
import os
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import clients

nodes: Any = clients

# The scripted engine's steps a second. A token has four bytes.
RATE = 2
PORTS = ["--api", "127.0.0.1:0", "--console", "127.0.0.1:0"]


def task_of(agent: str, file: Path, text: str) -> tuple[list[str], str, dict[str, str]]:
    """An agent's arguments, and the tool and arguments with which it writes a file."""
    if agent == "codex":
        flags = ["exec", "--skip-git-repo-check", "-c", "sandbox_mode=danger-full-access"]
        return flags, "exec_command", {"cmd": f"printf {text} > {file}"}
    if agent == "claude":
        flags = ["--permission-mode", "acceptEdits", "-p"]
        return flags, "Write", {"file_path": str(file), "content": text}
    # Without a title, it would ask the model for one.
    return ["run", "--title", "slow"], "write", {"filePath": str(file), "content": text}


def run(agent: str, program: str, installed: Path, folder: Path, seconds: int) -> None:
    provider, asker, project = (folder / agent / it for it in ("provider", "asker", "project"))
    project.mkdir(parents=True)
    file, text = project / "slow.txt", "slow" * RATE * seconds
    flags, tool, arguments = task_of(agent, file, text)
    call = json.dumps({"name": tool, "arguments": arguments})
    answers = f"<reads {RATE * seconds}><tool_call>{call}</tool_call>\n---\nDone."
    programs = [installed / ".bin", *installed.glob("opencode-linux-*/bin"), os.environ["PATH"]]
    path = os.pathsep.join(map(str, programs))
    engine = ["--engine", "scripted", "--model", "scripted", "--scripted-rate", str(RATE)]
    started = [nodes.serve(program, provider, *PORTS, *engine)]
    try:
        ticket = subprocess.check_output([program, "--home", provider, "ticket", "new"], text=True)
        started.append(nodes.serve(program, asker, *PORTS, "--join", ticket.strip()))
        nodes.wait_for_model(program, asker)
        begin = time.monotonic()
        ran = subprocess.run(
            [program, "--home", asker, "launch", agent, "--", *flags],
            cwd=project,
            env=os.environ | {"HOME": str(project.parent), "PWD": str(project), "PATH": path},
            input=f"Write the file.\n<answers>\n{answers}\n</answers>",
            capture_output=True,
            text=True,
            timeout=2 * seconds + 240,
            check=False,
        )
        took = time.monotonic() - begin
        usage = subprocess.check_output([program, "--home", provider, "usage", "--json"])
    finally:
        for node in started:
            node.terminate()
            node.wait(30)
    assert ran.returncode == 0 and file.read_text() == text, ran.stdout + ran.stderr
    # The second request brings the tool's result.
    requests = sum(row["requests"] for row in json.loads(usage)["usage"])
    assert requests == 2, f"{agent} sent {requests} requests"
    print(f"ok  {agent}: one request for the reading and the call, {took:.0f} s")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="mesh-node")
    parser.add_argument("installed", type=Path, help="the agents' node_modules")
    parser.add_argument("--seconds", type=int, default=660, help="of the reading, and of the call")
    options = parser.parse_args()
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with tempfile.TemporaryDirectory(prefix="patience-") as folder, ThreadPoolExecutor() as pool:
        shared = (options.program, options.installed, Path(folder), options.seconds)
        for result in [pool.submit(run, it, *shared) for it in ("codex", "claude", "opencode")]:
            result.result()


if __name__ == "__main__":
    main()
