#!/usr/bin/env python3
"""Makes files with the shapes of the models that we recommend, and random weights.

    tools/bench/fullsize.py FOLDER [SHAPE...]

They cost what the published Q4_K_M files cost for each token, and write nonsense. Use them for
speed and memory, never for quality or for the share of accepted drafts. `a3b` is Qwen3.6 35B-A3B
with 8 of its 40 layers, so its output layer weighs five times too much.
"""

import importlib
import sys
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from gguf import GGML_QUANT_SIZES, GGUFWriter
from gguf import GGMLQuantizationType as Type

sys.path.insert(0, str(Path(__file__).parent.parent / "models"))
make: Any = importlib.import_module("make")


class Shape(NamedTuple):
    layers: int
    width: int
    hidden: int
    heads: int
    kv_heads: int
    recurrent_heads: int
    experts: int


SHAPES = {
    "2b": Shape(24, 2048, 6144, 8, 2, 16, 0),
    "4b": Shape(32, 2560, 9216, 16, 4, 32, 0),
    "a3b": Shape(8, 2048, 512, 16, 2, 32, 256),
}
VOCABULARY, HEAD, STATE, GROUPS = 248320, 256, 128, 16
# The offset of a block's f16 scales, and values that centre weights with a deviation near 0.02.
SCALES = {
    Type.Q4_K: (0, [8e-5, 6e-4]),
    Type.Q5_K: (0, [4e-5, 6.2e-4]),
    Type.Q6_K: (208, [1.5e-5]),
    Type.Q8_0: (0, [2.7e-4]),
}
RANDOM = np.random.default_rng(1)


def matrix(writer: Any, name: str, kind: Any, *shape: int) -> None:
    count, size = GGML_QUANT_SIZES[kind]
    blocks = RANDOM.integers(0, 256, (int(np.prod(shape)) // count, size), np.uint8)
    at, scales = SCALES[kind]
    blocks[:, at : at + 2 * len(scales)] = np.array(scales, np.float16).view(np.uint8)
    writer.add_tensor(f"{name}.weight", blocks.reshape(*shape[:-1], -1), raw_dtype=kind)


def floats(writer: Any, name: str, *shape: int, value: float | None = None) -> None:
    numbers = RANDOM.normal(0, 0.05, shape) if value is None else np.full(shape, value)
    writer.add_tensor(name, numbers.astype(np.float32))


def add_vocabulary(writer: Any, models: str) -> None:
    fields = make.vocabulary(models, "qwen35")
    known = fields["tokenizer.ggml.tokens"][1]
    marks = [f"<{end}{it}>" for it in ("think", "tool_call", "tool_response") for end in ("", "/")]
    added = [(mark, make.USER_DEFINED) for mark in marks if mark not in known]
    added += [(f"Ġw{n}", 1) for n in range(VOCABULARY - len(known) - len(added))]
    template = Path(models, "templates/Qwen3.5-4B.jinja").read_text()
    make.put(writer, fields, make.with_tokens(fields, added, "<|im_end|>", template)[0])


def add_settings(writer: Any, it: Shape) -> None:
    writer.add_file_type(15)
    writer.add_context_length(262144)
    writer.add_embedding_length(it.width)
    writer.add_block_count(it.layers)
    writer.add_feed_forward_length(it.hidden)
    writer.add_head_count(it.heads)
    writer.add_head_count_kv(it.kv_heads)
    writer.add_key_length(HEAD)
    writer.add_value_length(HEAD)
    writer.add_layer_norm_rms_eps(1e-6)
    writer.add_rope_freq_base(1e7)
    writer.add_rope_dimension_count(64)
    writer.add_rope_dimension_sections([11, 11, 10, 0])
    writer.add_ssm_conv_kernel(4)
    writer.add_ssm_inner_size(STATE * it.recurrent_heads)
    writer.add_ssm_state_size(STATE)
    writer.add_ssm_time_step_rank(it.recurrent_heads)
    writer.add_ssm_group_count(GROUPS)
    if it.experts:
        writer.add_expert_count(it.experts)
        writer.add_expert_used_count(8)
        writer.add_expert_feed_forward_length(it.hidden)
        writer.add_expert_shared_feed_forward_length(it.hidden)


def add_attention(writer: Any, it: Shape, layer: int) -> None:
    block = f"blk.{layer}."
    four, five = (Type.Q8_0, Type.Q8_0) if it.experts else (Type.Q4_K, Type.Q5_K)
    if layer % 4 == 3:
        for part, rows in (("q", 2 * it.heads), ("k", it.kv_heads), ("v", it.kv_heads)):
            matrix(writer, f"{block}attn_{part}", four, rows * HEAD, it.width)
        matrix(writer, f"{block}attn_output", four, it.width, it.heads * HEAD)
        for part in "qk":
            floats(writer, f"{block}attn_{part}_norm.weight", HEAD, value=1)
        return
    inner, mixed = STATE * it.recurrent_heads, STATE * (2 * GROUPS + it.recurrent_heads)
    matrix(writer, f"{block}attn_qkv", five, mixed, it.width)
    matrix(writer, f"{block}attn_gate", four, inner, it.width)
    matrix(writer, f"{block}ssm_out", five, it.width, inner)
    for part in ("alpha", "beta"):
        matrix(writer, f"{block}ssm_{part}", Type.Q8_0, it.recurrent_heads, it.width)
    floats(writer, f"{block}ssm_conv1d.weight", mixed, 4)
    floats(writer, f"{block}ssm_dt.bias", it.recurrent_heads, value=0)
    floats(writer, f"{block}ssm_a", it.recurrent_heads, value=-0.1)
    floats(writer, f"{block}ssm_norm.weight", STATE, value=1)


def add_feed_forward(writer: Any, it: Shape, layer: int) -> None:
    for part in ("gate", "up", "down"):
        name, is_down = f"blk.{layer}.ffn_{part}", part == "down"
        shape = (it.width, it.hidden) if is_down else (it.hidden, it.width)
        if it.experts:
            matrix(writer, f"{name}_exps", Type.Q5_K if is_down else Type.Q4_K, it.experts, *shape)
            matrix(writer, f"{name}_shexp", Type.Q8_0, *shape)
        else:
            matrix(writer, name, Type.Q6_K if is_down and layer % 2 else Type.Q4_K, *shape)
    if it.experts:
        floats(writer, f"blk.{layer}.ffn_gate_inp.weight", it.experts, it.width)
        floats(writer, f"blk.{layer}.ffn_gate_inp_shexp.weight", it.width)


def build(path: Path, models: str, it: Shape) -> None:
    writer = GGUFWriter(path.with_suffix(".part"), "qwen35moe" if it.experts else "qwen35")
    add_vocabulary(writer, models)
    add_settings(writer, it)
    if it.experts:
        matrix(writer, "output", Type.Q6_K, VOCABULARY, it.width)
    matrix(writer, "token_embd", Type.Q6_K, VOCABULARY, it.width)
    floats(writer, "output_norm.weight", it.width, value=1)
    for layer in range(it.layers):
        for norm in ("attn", "post_attention"):
            floats(writer, f"blk.{layer}.{norm}_norm.weight", it.width, value=1)
        add_attention(writer, it, layer)
        add_feed_forward(writer, it, layer)
    make.finish(writer)
    path.with_suffix(".part").rename(path)


def main() -> None:
    if len(sys.argv) < 2 or not set(sys.argv[2:]) <= set(SHAPES):
        sys.exit(__doc__)
    for name in sys.argv[2:] or SHAPES:
        if not (path := Path(sys.argv[1], f"qwen-{name}.gguf")).exists():
            build(path, make.source(sys.argv[1]), SHAPES[name])


if __name__ == "__main__":
    main()
