"""Ollama's own command line at a node with a model, and at one of its members.

ollama_cli.py PROGRAM OLLAMA: MESH_MODELS names the folder that `make real` fills.
"""

import os
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from clients import PATIENCE, serve

PROGRAM, OLLAMA = sys.argv[1:]
MODELS = Path(os.environ["MESH_MODELS"])
OWNER, MEMBER = "127.0.0.1:9337", "127.0.0.1:9400"


def ollama(host, *arguments):
    """Its exit code, and what it prints without the codes for a terminal."""
    settings = os.environ | {"OLLAMA_HOST": host, "HOME": tempfile.gettempdir()}
    ran = subprocess.run(
        [OLLAMA, *arguments],
        env=settings,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=PATIENCE,
        check=False,
    )
    return ran.returncode, re.sub(r"\x1b\[[0-9;?]*\w", "", ran.stdout + ran.stderr)


def expect(host, command, pattern, code=0):
    got, said = ollama(host, *command.split())
    assert got == code and re.search(pattern, said, re.DOTALL), f"ollama {command}: {said}"
    print(f"ok  ollama {command}", flush=True)


def until(host, command, is_so):
    begin = time.monotonic()
    while not is_so(said := ollama(host, command)[1]):
        assert time.monotonic() - begin < PATIENCE, said
        time.sleep(0.2)


def story():
    size = round((MODELS / "smol.gguf").stat().st_size / 1e6)
    for host in [OWNER, MEMBER]:
        until(host, "ps", lambda said: "smol" in said and "embed" in said)
        expect(host, "list", rf"smol +\w{{12}} +{size} MB")
        expect(host, "ps", r"smol +\w{12} +\d+ MB +100% CPU +2048 +Forever")
        facts = "architecture +llama.*parameters +134.5.M.*length +2048.*length +576.*Q4_1"
        expect(host, "show smol", facts)
        expect(host, "show embed", "Capabilities +embedding|Capabilities\n +embedding")
        expect(host, "pull smol", "success")
        expect(host, "pull some/where", "mesh-node pull some/where", code=1)
        expect(host, "cp smol mine", "mesh-node pull", code=1)
        expect(host, "run --verbose smol Hi", r"prompt eval duration: +[1-9]")
    expect(OWNER, "run --keepalive 10m smol Hi", r"\w")
    expect(OWNER, "stop embed", "")
    until(OWNER, "ps", lambda said: re.search("smol.* 9 minutes from now", said))
    expect(OWNER, "stop smol", "")
    until(MEMBER, "ps", lambda said: "smol" not in said)
    expect(MEMBER, "rm smol", "mesh-node rm smol", code=1)
    expect(MEMBER, "list", rf"smol +\w{{12}} +{size} MB")


def main():
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    nodes = []
    with tempfile.TemporaryDirectory(prefix="ollama-") as folder:
        owner, member = Path(folder) / "a", Path(folder) / "b"
        flags = ["--console", "127.0.0.1:0", "--context", "2048"]
        models = ["--model", MODELS / "smol.gguf", "--model", MODELS / "embed.gguf"]
        try:
            nodes.append(serve(PROGRAM, owner, "--api", OWNER, *flags, *models))
            ticket = subprocess.check_output([PROGRAM, "--home", owner, "ticket", "new"], text=True)
            nodes.append(serve(PROGRAM, member, "--api", MEMBER, *flags, "--join", ticket.strip()))
            story()
        finally:
            for node in nodes:
                node.terminate()
                node.wait(30)


if __name__ == "__main__":
    main()
