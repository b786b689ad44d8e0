#!/usr/bin/env python3
"""Measures how much of a talk a node gives to the wrong speaker, beside Resemblyzer itself.

    tools/bench/speakers.py MODELS [--node target/release/mesh-node] [--people FOLDER] [--hour]

MODELS is the folder that `make real` fills. FOLDER has a folder of FLAC files for each person, as
LibriSpeech does. `--hour` measures six minutes and an hour instead, with their time and memory.

The comparison is Resemblyzer's own embeddings under k-means, which is told the number of speakers;
the node is not. It takes flite, ffmpeg and curl, and from PyPI Resemblyzer, scikit-learn,
piper-tts and huggingface_hub.
"""

import argparse
import json
import os
import shutil
import statistics
import subprocess
import tempfile
import time
import wave
from pathlib import Path

import numpy as np
from resemblyzer import VoiceEncoder, normalize_volume
from serving import nodes, until_ready
from sklearn.cluster import KMeans
from talks import FLITE, PIPER, RATE, Turn, errors, recorded, synthetic, talk

# Current PyTorch reads the checkpoint in Resemblyzer's package only with this setting.
os.environ["TORCH_FORCE_NO_WEIGHTS_ONLY_LOAD"] = "1"

PORTS = (19430, 19431)
TALKS = 4
SECONDS = 90


def transcript(folder: Path, samples: bytes, form: str) -> str:
    with wave.open(str(folder / "talk.wav"), "wb") as file:
        file.setparams((1, 2, RATE, 0, "NONE", ""))
        file.writeframes(samples)
    url = f"http://127.0.0.1:{PORTS[1]}/v1/audio/transcriptions"
    fields = ["-F", f"file=@{folder}/talk.wav", "-F", f"response_format={form}"]
    return subprocess.check_output(["curl", "-sf", "--noproxy", "*", url, *fields], text=True)


def of_node(folder: Path, samples: bytes) -> list[Turn]:
    segments = json.loads(transcript(folder, samples, "diarized_json"))["segments"]
    return [
        Turn(round(it["start"] * 100), round(it["end"] * 100), it["speaker"]) for it in segments
    ]


def of_library(encoder: VoiceEncoder, samples: bytes, count: int) -> list[Turn]:
    sound = np.frombuffer(samples, "<i2").astype(np.float32) / 32768
    sound = normalize_volume(sound, -30, increase_only=True)
    _, vectors, windows = encoder.embed_utterance(sound, return_partials=True, rate=4)
    labels = KMeans(count, n_init=10, random_state=0).fit_predict(vectors)
    # Each window stands for the quarter of a second around its middle.
    starts = [0, *((it.start + it.stop) * 50 // RATE - 12 for it in windows[1:])]
    ends = [*starts[1:], len(sound) * 100 // RATE]
    return [Turn(a, b, str(label)) for a, b, label in zip(starts, ends, labels, strict=True)]


def with_noise(samples: bytes) -> bytes:
    """White noise, 18 dB below the talk."""
    sound = np.frombuffer(samples, "<i2")
    noise = np.random.default_rng(0).normal(0, sound.std() / 8, len(sound))
    return bytes((sound + noise).clip(-32768, 32767).astype("<i2"))


def compare(folder: Path, name: str, voices: dict[str, list[bytes]]) -> None:
    encoder = VoiceEncoder("cpu", verbose=False)
    rows = []
    for count, seed in ((count, seed) for count in (2, 3, 4) for seed in range(TALKS)):
        samples, truth = talk(voices, count, SECONDS, 1_000 + 10 * seed + count)
        samples = with_noise(samples) if name == "noisy" else samples
        found = of_node(folder, samples)
        library, _ = errors(truth, of_library(encoder, samples, count))
        rows.append((*errors(truth, found), library, len({it.speaker for it in found}) == count))
    wrong, missed, others, counted = zip(*rows, strict=True)
    print(
        f"{name}: wrong {statistics.mean(wrong):.1%} (worst talk {max(wrong):.1%}), "
        f"without a line {statistics.mean(missed):.1%}, "
        f"number of speakers right in {sum(counted)} of {len(rows)}; "
        f"Resemblyzer wrong {statistics.mean(others):.1%} (worst talk {max(others):.1%})",
        flush=True,
    )


def hour(folder: Path, voices: dict[str, list[bytes]], serving: int) -> None:
    for seconds in (360, 3_600):
        samples, truth = talk(voices, 4, seconds, 2_000)
        begin = time.perf_counter()
        found = of_node(folder, samples)
        took = time.perf_counter() - begin
        tasks = Path(f"/proc/{serving}/task").iterdir()
        engine = next(it for task in tasks for it in (task / "children").read_text().split())
        peak = int(Path(f"/proc/{engine}/status").read_text().split("VmHWM:")[1].split()[0])
        wrong, missed = errors(truth, found)
        print(
            f"{seconds} s: {took:.0f} s, engine {peak // 1024} MiB, wrong {wrong:.1%}, "
            f"without a line {missed:.1%}, {len({it.speaker for it in found})} speakers",
            flush=True,
        )
        if seconds == 360:
            begin = time.perf_counter()
            transcript(folder, samples, "json")
            print(f"{seconds} s without speakers: {time.perf_counter() - begin:.0f} s")


def main() -> None:
    parser = argparse.ArgumentParser(description="Measures speaker diarization.")
    parser.add_argument("models", type=Path)
    parser.add_argument("--node", default="target/release/mesh-node")
    parser.add_argument("--people", type=Path)
    parser.add_argument("--hour", action="store_true")
    given = parser.parse_args()
    voices = synthetic(given.models / "voices", [*PIPER, *FLITE])
    children: list[subprocess.Popen[bytes]] = []
    with tempfile.TemporaryDirectory() as name:
        folder, whisper = Path(name), (given.models / "media/ggml-tiny.bin").resolve()
        (folder / "serving").mkdir(mode=0o700)
        shutil.copytree(given.models / "speakers", folder / "serving/models")
        try:
            threads = len(os.sched_getaffinity(0))
            served = (str(whisper), threads, name, PORTS, children, "whisper-tiny")
            nodes(given.node, *served)  # type: ignore[no-untyped-call]
            until_ready(PORTS[1], "/v1/models", b"diarize")  # type: ignore[no-untyped-call]
            if given.hour:
                hour(folder, voices, children[0].pid)
                return
            compare(folder, "synthetic", voices)
            compare(folder, "noisy", voices)
            if given.people:
                compare(folder, "people", recorded(given.people))
        finally:
            for child in children:
                child.kill()
                child.wait()


if __name__ == "__main__":
    main()
