#!/usr/bin/env python3
"""Makes voice.json: the vector that Resemblyzer 0.1.4, from PyPI, gives a buzz of 1.6 s."""

import json
import os
from pathlib import Path

import numpy as np
from resemblyzer import VoiceEncoder, wav_to_mel_spectrogram
from torch import from_numpy

# Current PyTorch reads the checkpoint in Resemblyzer's package only with this setting.
os.environ["TORCH_FORCE_NO_WEIGHTS_ONLY_LOAD"] = "1"

time = np.arange(25_600) / 16_000
buzz = (time * (110 + 40 * time) % 1 - 0.5) * np.abs(np.sin(7 * time)) / 4
mel = wav_to_mel_spectrogram(buzz.astype(np.float32))[:160]
vector = VoiceEncoder("cpu", verbose=False)(from_numpy(mel[None]))[0].tolist()
Path(__file__).with_suffix(".json").write_text(json.dumps([round(it, 5) for it in vector]) + "\n")
