#!/usr/bin/env python3
"""Makes models with random weights whose requests take as much memory as those of published ones.

    tools/bench/shapes.py OUT      # takes the packages gguf and numpy

    hybrid    the recurrent and attention layers of Qwen 3.5 4B, and its template, which drops reasoning
    mtp       that hybrid with eight layers of the published width, and a head for several tokens
    window    the attention layers of Gemma 3 4B, five of six with a window of 1,024 tokens

The layers of the first and the last are narrow, so two cores compute them quickly. They are for
serving.py, and mtp is for speed.py.
"""

import sys
from pathlib import Path

import numpy as np
from gguf import GGUFWriter

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "models"))
import make  # noqa: E402

WIDTH, HEAD, KV_HEADS = 64, 256, 4
RANDOM = np.random.default_rng(1)


def begin(path, architecture, layers, models):
    """A writer with all that both kinds have."""
    fields = make.vocabulary(models, "gpt-2")
    added = [("<|im_start|>", make.CONTROL), ("<|im_end|>", make.CONTROL)]
    added += [("<think>", make.USER_DEFINED), ("</think>", make.USER_DEFINED)]
    template = Path(f"{models}/templates/Qwen3.5-4B.jinja").read_text()
    over, index = make.with_tokens(fields, added, "<|im_end|>", template)
    writer = GGUFWriter(path, architecture)
    writer.add_context_length(32768)
    writer.add_embedding_length(WIDTH)
    writer.add_block_count(layers)
    writer.add_feed_forward_length(WIDTH)
    writer.add_head_count(KV_HEADS)
    writer.add_head_count_kv(KV_HEADS)
    writer.add_key_length(HEAD)
    writer.add_value_length(HEAD)
    writer.add_layer_norm_rms_eps(1e-6)
    make.put(writer, fields, over)
    add(writer, "", {"token_embd.weight": (len(index), WIDTH), "output_norm.weight": (WIDTH,)})
    for layer in range(layers):
        square = {f"ffn_{part}.weight": (WIDTH, WIDTH) for part in ("gate", "up", "down")}
        norms = {f"{part}_norm.weight": (WIDTH,) for part in ("attn", "post_attention")}
        add(writer, f"blk.{layer}.", square | norms)
    return writer


def add(writer, prefix, shapes):
    for name, shape in shapes.items():
        weights = RANDOM.normal(size=shape) * 0.05 if len(shape) > 1 else np.ones(shape)
        sign = -1 if name == "ssm_a" else 1
        writer.add_tensor(prefix + name, (sign * weights).astype(np.float32))


def attention(query_factor):
    inner = KV_HEADS * HEAD
    return {
        "attn_q.weight": (inner * query_factor, WIDTH),
        "attn_k.weight": (inner, WIDTH),
        "attn_v.weight": (inner, WIDTH),
        "attn_output.weight": (WIDTH, inner),
        "attn_q_norm.weight": (HEAD,),
        "attn_k_norm.weight": (HEAD,),
    }


def hybrid(path, models, layers=32, heads=0):
    writer = begin(path, "qwen35", layers + heads, models)
    for layer in range(layers, layers + heads):
        writer.add_nextn_predict_layers(heads)
        norms = {f"nextn.{part}norm.weight": (WIDTH,) for part in "eh"}
        add(writer, f"blk.{layer}.", attention(2) | norms | {"nextn.eh_proj.weight": (WIDTH, 2 * WIDTH)})
    state, groups, heads = 128, 16, 32
    inner, mixed = state * heads, state * (2 * groups + heads)
    writer.add_rope_dimension_count(64)
    writer.add_rope_dimension_sections([11, 11, 10, 0])
    writer.add_ssm_conv_kernel(4)
    writer.add_ssm_inner_size(inner)
    writer.add_ssm_state_size(state)
    writer.add_ssm_time_step_rank(heads)
    writer.add_ssm_group_count(groups)
    recurrent = {
        "attn_qkv.weight": (mixed, WIDTH),
        "attn_gate.weight": (inner, WIDTH),
        "ssm_conv1d.weight": (mixed, 4),
        "ssm_dt.bias": (heads,),
        "ssm_a": (heads,),
        "ssm_beta.weight": (heads, WIDTH),
        "ssm_alpha.weight": (heads, WIDTH),
        "ssm_norm.weight": (state,),
        "ssm_out.weight": (WIDTH, inner),
    }
    for layer in range(layers):
        add(writer, f"blk.{layer}.", attention(2) if layer % 4 == 3 else recurrent)
    make.finish(writer)


def window(path, models):
    writer = begin(path, "gemma3", 34, models)
    writer.add_sliding_window(1024)
    norms = {"ffn_norm.weight": (WIDTH,), "post_ffw_norm.weight": (WIDTH,)}
    for layer in range(34):
        add(writer, f"blk.{layer}.", attention(1) | norms)
    make.finish(writer)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    out = sys.argv[1]
    hybrid(f"{out}/hybrid.gguf", make.source(out))
    window(f"{out}/window.gguf", make.source(out))
    WIDTH = 2560
    hybrid(f"{out}/mtp.gguf", make.source(out), 8, 1)
