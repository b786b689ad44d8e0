#!/usr/bin/env python3
"""Makes talk.opus and talk.json, which says who speaks when, with Debian's flite and ffmpeg."""

import json
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parents[1] / "tools/bench"))

from talks import RATE, synthetic, talk  # noqa: E402

with tempfile.TemporaryDirectory() as folder:
    samples, turns = talk(synthetic(Path(folder), ["awb", "rms", "slt"]), 3, 100, 1)
raw = ["-f", "s16le", "-ar", str(RATE), "-ac", "1", "-i", "-"]
opus = ["-c:a", "libopus", "-b:a", "12k", "-bitexact", str(HERE / "talk.opus")]
subprocess.run(["ffmpeg", "-v", "error", "-y", *raw, *opus], input=samples, check=True)
(HERE / "talk.json").write_text(json.dumps([[it.start, it.end, it.speaker] for it in turns]) + "\n")
