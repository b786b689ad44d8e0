"""Converts a Granite 3 mixture of experts to a GGUF file in Q8_0: granite.py FOLDER OUT.gguf"""

import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import gguf
import numpy as np


def tensors(file: Path) -> Iterator[tuple[str, Any]]:
    """The tensors of a safetensors file in bfloat16, which numpy does not know."""
    data = np.memmap(file, mode="r")
    start = 8 + int.from_bytes(bytes(data[:8]), "little")
    for name, entry in json.loads(bytes(data[8:start])).items():
        if name != "__metadata__":
            begin, end = entry["data_offsets"]
            bits = np.array(data[start + begin : start + end]).view(np.uint16).astype(np.uint32)
            yield name, (bits << 16).view(np.float32).reshape(entry["shape"])


def add_settings(writer: Any, config: dict[str, Any]) -> None:
    writer.add_file_type(gguf.LlamaFileType.MOSTLY_Q8_0)
    writer.add_context_length(config["max_position_embeddings"])
    writer.add_embedding_length(config["hidden_size"])
    writer.add_block_count(config["num_hidden_layers"])
    writer.add_feed_forward_length(config["intermediate_size"])
    writer.add_head_count(config["num_attention_heads"])
    writer.add_head_count_kv(config["num_key_value_heads"])
    writer.add_rope_freq_base(config["rope_theta"])
    writer.add_layer_norm_rms_eps(config["rms_norm_eps"])
    writer.add_expert_count(config["num_local_experts"])
    writer.add_expert_used_count(config["num_experts_per_tok"])
    writer.add_attention_scale(config["attention_multiplier"])
    writer.add_embedding_scale(config["embedding_multiplier"])
    writer.add_residual_scale(config["residual_multiplier"])
    writer.add_logit_scale(config["logits_scaling"])


def add_vocabulary(writer: Any, folder: Path, size: int) -> None:
    tokenizer = json.loads((folder / "tokenizer.json").read_text())
    added = {it["id"]: it["content"] for it in tokenizer["added_tokens"]}
    names = {number: name for name, number in tokenizer["model"]["vocab"].items()} | added
    kinds = gguf.TokenType
    writer.add_tokenizer_model("gpt2")
    writer.add_tokenizer_pre("refact")
    writer.add_token_list([names[it] for it in range(size)])
    writer.add_token_types([kinds.CONTROL if it in added else kinds.NORMAL for it in range(size)])
    gguf.SpecialVocab(folder, load_merges=True, n_vocab=size).add_to_gguf(writer)


def add_tensor(writer: Any, name: str, data: Any) -> None:
    if data.ndim == 1 or "ffn_gate_inp" in name:
        writer.add_tensor(name, data)
    else:
        kind = gguf.GGMLQuantizationType.Q8_0
        writer.add_tensor(name, gguf.quantize(np.ascontiguousarray(data), kind), raw_dtype=kind)


def main(folder: Path, out: str) -> None:
    config = json.loads((folder / "config.json").read_text())
    writer = gguf.GGUFWriter(out, "granitemoe")
    add_settings(writer, config)
    add_vocabulary(writer, folder, config["vocab_size"])
    names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.GRANITE_MOE, config["num_hidden_layers"])
    width = config["hidden_size"]
    for name, data in tensors(folder / "model.safetensors"):
        target = str(names.get_name(name, try_suffixes=(".weight",)))
        if name.endswith(("q_proj.weight", "k_proj.weight")):
            # llama.cpp rotates pairs of neighbours, not halves.
            halves = data.reshape(-1, 2, width // config["num_attention_heads"] // 2, width)
            add_tensor(writer, target, halves.swapaxes(1, 2).reshape(data.shape))
        elif name.endswith("input_linear.weight"):
            for part, half in zip(("gate", "up"), np.split(data, 2, axis=1), strict=True):
                add_tensor(writer, f"blk.{name.split('.')[2]}.ffn_{part}_exps.weight", half)
        else:
            add_tensor(writer, target, data)
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
