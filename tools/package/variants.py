"""Tries our kernels in each of a package's libraries for a kind of processor."""

import ctypes
import json
import os
import platform
import random
import re
import shutil
import struct
import subprocess
import sys
from pathlib import Path
from typing import Any

import nodes

Node: Any = nodes.Node
WIDTH = 256
F32, Q4_K = 0, 12


def text(value: str) -> bytes:
    return struct.pack("<Q", len(value)) + value.encode()


def write_model(file: Path) -> None:
    """One layer of random weights in Q4_K, which the built-in model does not have."""
    tokens = ["<unk>", "<s>", "</s>", *(f"<0x{it:02X}>" for it in range(256))]
    sizes = {"context_length": 512, "embedding_length": WIDTH, "feed_forward_length": WIDTH}
    sizes |= {"block_count": 1, "attention.head_count": 4}
    fields = {f"llama.{name}": struct.pack("<II", 4, it) for name, it in sizes.items()}
    fields["llama.attention.layer_norm_rms_epsilon"] = struct.pack("<If", 6, 1e-5)
    for name in "general.architecture", "tokenizer.ggml.model":
        fields[name] = struct.pack("<I", 8) + text("llama")
    fields["tokenizer.chat_template"] = struct.pack("<I", 8) + text("{{ messages[-1].content }}")
    array = struct.pack("<IIQ", 9, 8, len(tokens))
    fields["tokenizer.ggml.tokens"] = array + b"".join(map(text, tokens))
    array = struct.pack("<IIQ", 9, 5, len(tokens))
    fields["tokenizer.ggml.token_type"] = array + struct.pack("<259i", 2, 3, 3, *[6] * 256)

    matrices = ["attn_q", "attn_k", "attn_v", "attn_output", "ffn_gate", "ffn_up", "ffn_down"]
    rows = {f"blk.0.{it}": WIDTH for it in matrices} | {"token_embd": len(tokens)}
    rows |= dict.fromkeys(["blk.0.attn_norm", "blk.0.ffn_norm", "output_norm"], 0)
    header = b"GGUF" + struct.pack("<IQQ", 3, len(rows), len(fields))
    header += b"".join(text(name) + it for name, it in fields.items())
    data, chance, scales = b"", random.Random(1), struct.pack("<ee", 2e-4, 1.5e-3)
    for name, count in rows.items():
        header += text(f"{name}.weight")
        if count:
            header += struct.pack("<IQQIQ", 2, WIDTH, count, Q4_K, len(data))
            data += b"".join(scales + chance.randbytes(140) for _ in range(count))
        else:
            header += struct.pack("<IQIQ", 1, WIDTH, F32, len(data))
            data += struct.pack("<f", 1) * WIDTH
        data += bytes(-len(data) % 32)
    file.write_bytes(header + bytes(-len(header) % 32) + data)


def scores(program: Path, model: Path, kernels: str) -> tuple[str, list[float]]:
    """The node's status, and how likely the best first tokens of an answer are."""
    node = Node([program], model.with_name("variants"))
    flags = f"--model={model}", f"--kernels={kernels}", "--gpu-layers=0"
    # Metal would still take the products of a long prompt.
    node.serve(*flags, environment={"GGML_METAL_DEVICES": "0"})
    try:
        body = {"model": model.stem, "max_tokens": 1, "logprobs": True, "top_logprobs": 8}
        messages = [{"role": "user", "content": "The quick brown fox jumps. " * 4}]
        asked = json.dumps(body | {"messages": messages}).encode()
        with node.send("/chat/completions", asked, "application/json") as answer:
            best = json.load(answer)["choices"][0]["logprobs"]["content"][0]["top_logprobs"]
        return node.run("status"), [it["logprob"] for it in best]
    finally:
        node.stop()


def expected_of(library: Path) -> str:
    if platform.machine() not in ("x86_64", "AMD64"):
        return "mesh-node for attention"
    lacks_avx2 = re.search("x64|sse42|bridge|piledriver", library.name)
    return "llama.cpp" if lacks_avx2 else "mesh-node"


def backend_score(library: Path) -> int:
    """Zero if this processor cannot run a variant."""
    lib = library.parent
    if sys.platform == "win32":
        os.add_dll_directory(str(lib.parent))
    for base in [*lib.glob("libgomp*"), *lib.glob("libggml-base*")]:
        ctypes.CDLL(str(base))
    return int(ctypes.CDLL(str(library)).ggml_backend_score())


def try_variants(program: Path, folder: Path) -> None:
    """All variants are linked with the kernels. Each one that this processor can run computes with
    them, and agrees with llama.cpp's. The package has no variants afterwards."""
    lib, model = program.with_name("lib"), folder / "k-quants.gguf"
    write_model(model)
    usable = []
    for library in sorted(lib.glob("*ggml-cpu*")):
        assert b"mesh_kernel_choice" in library.read_bytes(), library.name
        # Windows cannot move or delete a library that this process has loaded.
        asked = [sys.executable, "-B", __file__, str(library)]
        if int(subprocess.run(asked, check=True, stdout=subprocess.PIPE).stdout) > 0:
            usable.append(library)
        else:
            print(f"--  {library.name}: this processor cannot run it")
        shutil.move(library, folder)
    assert usable
    for library in usable:
        shutil.move(folder / library.name, library)
        status, ours = scores(program, model, "mesh-node")
        _, theirs = scores(program, model, "llama.cpp")
        assert re.search(f"kernels {expected_of(library)}(?! for)", status), (library, status)
        pairs = zip(ours, theirs, strict=True)
        assert max(abs(one - other) for one, other in pairs) < 0.05, (library, ours, theirs)
        print(f"ok  {library.name}: kernels {expected_of(library)}")
        shutil.move(library, folder)


if __name__ == "__main__":
    print(backend_score(Path(sys.argv[1])))
