#!/usr/bin/env python3
"""Compares a mesh-node, through one hop of the mesh, with llama.cpp's server and whisper.cpp.

    tools/bench/media.py MODELS [--node target/release/mesh-node] [--rounds 3] [PART...]

picture  seconds to the first token about a new photo; LLAMA_SERVER names the server, or else it
         is the one in the package `xllamacpp`
speech   seconds of sound per second, for two minutes; WHISPER_SERVER names whisper.cpp's server
hour     the peak memory of both nodes and the engine for an hour of sound, on Linux

MODELS is the folder `media` that `make real` fills. It takes ffmpeg and curl.
"""

import argparse
import base64
import os
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from serving import Target, llama_server, nodes, until_ready

MINUTE = Path(__file__).parents[2] / "tests/samples/minute.opus"
THREADS = str(len(os.sched_getaffinity(0)))
SERVING, ASKED, OTHER, WHISPER = 19420, 19421, 19422, 19423


class Lab:
    """Two nodes on loopback, and another program."""

    def __init__(self, given: argparse.Namespace, folder: str) -> None:
        self.given, self.folder = given, Path(folder)
        self.children: list[subprocess.Popen[bytes]] = []

    def serve(self, model: str, name: str) -> Path:
        path = Path(self.given.models).resolve() / model
        ports = (SERVING, ASKED)
        nodes(self.given.node, str(path), THREADS, self.folder, ports, self.children, name)
        return path

    def whisper_server(self, model: Path) -> None:
        command = [os.environ["WHISPER_SERVER"], "-t", THREADS, "-m", str(model)]
        command += ["--host", "127.0.0.1", "--port", str(WHISPER)]
        quiet = subprocess.DEVNULL
        self.children.append(subprocess.Popen(command, stdout=quiet, stderr=quiet))
        until_ready(WHISPER, "/health", b"ok")

    def make(self, name: str, *words: str | Path) -> Path:
        subprocess.run(["ffmpeg", "-v", "error", "-y", *words, self.folder / name], check=True)
        return self.folder / name


def row(name: str, pairs: list[tuple[float, float]]) -> None:
    ours, other = (statistics.median(of) for of in zip(*pairs))
    print(f"{name:58}{ours:>10.2f}{other:>10.2f}{ours / other:>8.3f}", flush=True)


def picture(lab: Lab) -> None:
    model = lab.serve("whole/smolvlm.gguf", "smolvlm")
    projector = str(next(model.parent.glob("mmproj*")))
    llama_server(str(model), THREADS, OTHER, lab.children, 4, 8192, projector)
    until_ready(OTHER, "/health", b"ok")
    pairs = []
    for seed in range(lab.given.rounds):
        source = f"testsrc2=2048x512,hue={seed * 40}"
        photo = lab.make("photo.jpg", "-f", "lavfi", "-i", source, "-frames:v", "1").read_bytes()
        url = f"data:image/jpeg;base64,{base64.b64encode(photo).decode()}"
        shown = {"type": "image_url", "image_url": {"url": url}}
        parts = [shown, {"type": "text", "text": "What?"}]
        ours, other = (Target("", port, "smolvlm").ask(parts, 2)[0] for port in (ASKED, OTHER))
        pairs.append((ours, other))
    row("s to the first token: node, llama.cpp's server", pairs)


def hear(port: int, path: str, sound: Path) -> float:
    """The seconds that a transcript takes."""
    command = ["curl", "-sf", "--noproxy", "*", f"http://127.0.0.1:{port}{path}"]
    begin = time.perf_counter()
    said = subprocess.check_output([*command, "-F", f"file=@{sound}", "-F", "language=en"])
    assert b"mountains" in said, said
    return time.perf_counter() - begin


def speech(lab: Lab) -> None:
    lab.whisper_server(lab.serve("ggml-tiny.bin", "whisper-tiny"))
    sound = lab.make("two.wav", "-stream_loop", "-1", "-i", MINUTE, "-t", "120", "-ar", "16000")
    routes = ((ASKED, "/v1/audio/transcriptions"), (WHISPER, "/inference"))
    times = [[hear(port, path, sound) for port, path in routes] for _ in range(lab.given.rounds)]
    row("s of sound per s: node, whisper.cpp's server", [(120 / a, 120 / b) for a, b in times])


def hour(lab: Lab) -> None:
    lab.serve("ggml-tiny.bin", "whisper-tiny")
    for seconds in (360, 3600):
        looped = ["-stream_loop", "-1", "-i", MINUTE, "-t", str(seconds)]
        sound = lab.make("long.mp3", *looped, "-b:a", "128k", "-compression_level", "9")
        took = hear(ASKED, "/v1/audio/transcriptions", sound)
        serving, asked = (child.pid for child in lab.children)
        tasks = Path(f"/proc/{serving}/task").iterdir()
        engine = next(it for task in tasks for it in (task / "children").read_text().split())
        states = (Path(f"/proc/{pid}/status").read_text() for pid in (asked, serving, engine))
        peaks = [int(it.split("VmHWM:")[1].split()[0]) // 1024 for it in states]
        size = sound.stat().st_size >> 20
        print(f"{seconds} s, {size} MiB: {took:.0f} s; MiB of asked, serving, engine: {peaks}")


PARTS: dict[str, Callable[[Lab], None]] = {it.__name__: it for it in (picture, speech, hour)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("models")
    parser.add_argument("parts", nargs="*", default=list(PARTS))
    parser.add_argument("--node", default="target/release/mesh-node")
    # Pairs of measurements, one after the other: a neighbour on the machine slows some down.
    parser.add_argument("--rounds", type=int, default=3)
    given = parser.parse_intermixed_args()
    for part in given.parts:
        with tempfile.TemporaryDirectory() as folder:
            lab = Lab(given, folder)
            try:
                PARTS[part](lab)
            finally:
                for child in lab.children:
                    child.kill()
                    child.wait()


if __name__ == "__main__":
    main()
