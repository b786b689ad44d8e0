"""Makes up recorded talks whose speakers are known, and scores what a program says about them."""

import itertools
import random
import subprocess
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

RATE = 16_000
# Bytes of a hundredth of a second, the unit of all times here.
TICK = RATE // 100 * 2
PIPER = {
    "john": "en/en_US/john/medium/en_US-john-medium.onnx",
    "ljspeech": "en/en_US/ljspeech/medium/en_US-ljspeech-medium.onnx",
    "cori": "en/en_GB/cori/high/en_GB-cori-high.onnx",
}
FLITE = ["awb", "rms", "slt", "kal16"]
SENTENCES = [
    "Yes, I agree.",
    "Are you sure?",
    "That sounds good to me.",
    "Could you say that again, please?",
    "The roof of the library has been leaking since the storm.",
    "We should ask the neighbours before we cut down the old tree.",
    "I called the builder twice, and he promised to come on Friday.",
    "There is not enough money for both the kitchen and the garden.",
    "My sister found a cheaper train, but it leaves very early in the morning.",
    "Let us write down what each of us will bring to the party.",
    "The doctor said that a short walk every day would already help.",
    "Nobody told me that the meeting had moved to the second floor.",
    "If it rains on Saturday, we can still play in the hall behind the school.",
    "I read the whole report last night, and the numbers look better than I thought.",
]


@dataclass(frozen=True)
class Turn:
    start: int
    end: int
    speaker: str


def decoded(file: Path) -> bytes:
    """The samples of a file, without the silence before and after them."""
    trim = "silenceremove=start_periods=1:start_threshold=-45dB,areverse"
    command = ["ffmpeg", "-v", "error", "-i", str(file), "-af", f"{trim},{trim}"]
    samples = subprocess.check_output([*command, "-ar", str(RATE), "-ac", "1", "-f", "s16le", "-"])
    return samples[: len(samples) // TICK * TICK]


def synthetic(folder: Path, names: list[str]) -> dict[str, list[bytes]]:
    """Each sentence in each voice. The files stay in the folder for the next run."""
    folder.mkdir(parents=True, exist_ok=True)
    voices: dict[str, list[bytes]] = {}
    for voice, (number, text) in itertools.product(names, enumerate(SENTENCES)):
        file = folder / f"{voice}-{number}.wav"
        if not file.exists():
            if voice in PIPER:
                fetch = ["hf", "download", "--quiet", "--local-dir", str(folder)]
                names = [PIPER[voice], f"{PIPER[voice]}.json"]
                if not (folder / names[1]).exists():
                    subprocess.run([*fetch, "rhasspy/piper-voices", *names], check=True)
                command = ["piper", "-m", str(folder / names[0]), "-f", str(file), "--", text]
            else:
                command = ["flite", "-voice", voice, "-t", text, "-o", str(file)]
            subprocess.run(command, check=True)
        voices.setdefault(voice, []).append(decoded(file))
    return voices


def recorded(folder: Path) -> dict[str, list[bytes]]:
    """The recordings of people, each of whom has a folder there."""
    people = sorted(it for it in folder.iterdir() if it.is_dir())
    return {it.name: [decoded(file) for file in sorted(it.rglob("*.flac"))] for it in people}


def talk(
    voices: dict[str, list[bytes]], count: int, seconds: int, seed: int
) -> tuple[bytes, list[Turn]]:
    """A talk of so many of these voices. Turns follow each other after 0 to 0.8 s."""
    draw = random.Random(seed)
    names = draw.sample(sorted(voices), count)
    samples = bytearray()
    turns: list[Turn] = []
    while len(samples) < seconds * 100 * TICK:
        others = [it for it in names if not turns or it != turns[-1].speaker] or names
        speaker = names[len(turns)] if len(turns) < count else draw.choice(others)
        start = len(samples) // TICK
        samples += draw.choice(voices[speaker])
        turns.append(Turn(start, len(samples) // TICK, speaker))
        samples += bytes(draw.randrange(80) * TICK)
    return bytes(samples), turns


def errors(truth: list[Turn], found: list[Turn]) -> tuple[float, float]:
    """The shares of the spoken time that have the wrong speaker, and that have none."""
    heard = {at: it.speaker for it in found for at in range(it.start, it.end)}
    pairs = Counter((it.speaker, heard.get(at)) for it in truth for at in range(it.start, it.end))
    people, labels = sorted({it.speaker for it in truth}), sorted(set(heard.values()))
    # Each person gets at most one label, in the way that is best for the program.
    ways = itertools.permutations([*labels, *["nobody"] * len(people)], len(people))
    right = max(sum(pairs[pair] for pair in zip(people, way, strict=True)) for way in ways)
    missed = sum(pairs[person, None] for person in people)
    return (pairs.total() - right - missed) / pairs.total(), missed / pairs.total()
