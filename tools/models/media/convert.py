"""Converts SmolVLM and Whisper from safetensors, without PyTorch: convert.py FOLDER.

    whole/smolvlm.gguf   with its projector as it is published: a photo is up to 17 tiles
    quick/smolvlm.gguf   the same model with a projector that cuts no tiles
    ggml-tiny.bin        whisper-tiny, in the format of whisper.cpp
"""

import json
import struct
import sys
from pathlib import Path

import gguf
import ml_dtypes  # noqa: F401 (numpy learns bfloat16)
import numpy as np
from huggingface_hub import snapshot_download
from safetensors.numpy import load_file

OUT = Path(sys.argv[1])
Q8 = gguf.GGMLQuantizationType.Q8_0


def fetch(repo: str) -> Path:
    """The folder of a repository's files."""
    patterns = ["*.json", "*.txt", "*.safetensors"]
    return Path(snapshot_download(repo, local_dir=OUT / "hub" / repo, allow_patterns=patterns))


def write(writer: gguf.GGUFWriter, tensors: dict[str, np.ndarray]) -> None:
    """Ends a file: matrices have eight bits a weight."""
    for name, data in tensors.items():
        data = data.astype(np.float32)
        if data.ndim == 2 and "position" not in name:
            writer.add_tensor(name, gguf.quantize(data, Q8), raw_dtype=Q8)
        else:
            writer.add_tensor(name, data)
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()


def language_model(folder: Path, config: dict, weights: dict, path: Path) -> None:
    """The part of SmolVLM that writes."""
    heads, kv_heads = config["num_attention_heads"], config["num_key_value_heads"]
    writer = gguf.GGUFWriter(path, "llama")
    writer.add_vocab_size(config["vocab_size"])
    writer.add_context_length(config["max_position_embeddings"])
    writer.add_embedding_length(config["hidden_size"])
    writer.add_block_count(config["num_hidden_layers"])
    writer.add_feed_forward_length(config["intermediate_size"])
    writer.add_head_count(heads)
    writer.add_head_count_kv(kv_heads)
    writer.add_rope_dimension_count(config["head_dim"])
    writer.add_rope_freq_base(config["rope_theta"])
    writer.add_layer_norm_rms_eps(config["rms_norm_eps"])
    tokenizer = json.loads((folder / "tokenizer.json").read_text())
    tokens = {at: (text, gguf.TokenType.NORMAL) for text, at in tokenizer["model"]["vocab"].items()}
    tokens |= {it["id"]: (it["content"], gguf.TokenType.CONTROL) for it in tokenizer["added_tokens"]}
    texts, kinds = zip(*(tokens[at] for at in range(config["vocab_size"])))
    writer.add_tokenizer_model("gpt2")
    writer.add_tokenizer_pre("smollm")
    writer.add_token_list(texts)
    writer.add_token_types(kinds)
    gguf.SpecialVocab(folder, load_merges=True, n_vocab=len(texts)).add_to_gguf(writer)
    writer.add_add_bos_token(False)
    names, tensors = gguf.get_tensor_name_map(gguf.MODEL_ARCH.LLAMA, 99), {}
    for name, data in weights.items():
        if "vision_model" in name or "connector" in name:
            continue
        if count := {"q_proj": heads, "k_proj": kv_heads}.get(name.split(".")[-2]):
            # llama.cpp rotates pairs, not halves.
            data = data.reshape(count, 2, -1, data.shape[1]).swapaxes(1, 2).reshape(data.shape)
        tensors[names.get_name(name.replace("text_model.", ""), (".weight",))] = data
    write(writer, tensors)


def projector(config: dict, weights: dict, longest: int, path: Path) -> None:
    """The part of SmolVLM that sees."""
    vision = config["vision_config"]
    writer = gguf.GGUFWriter(path, "clip")
    writer.add_type(gguf.GGUFType.MMPROJ)
    writer.add_clip_has_vision_encoder(True)
    writer.add_clip_projector_type(gguf.VisionProjectorType.IDEFICS3)
    writer.add_vision_projection_dim(config["text_config"]["hidden_size"])
    writer.add_vision_image_size(vision["image_size"])
    writer.add_vision_preproc_image_size(longest)
    writer.add_vision_patch_size(vision["patch_size"])
    writer.add_vision_embedding_length(vision["hidden_size"])
    writer.add_vision_feed_forward_length(vision["intermediate_size"])
    writer.add_vision_block_count(vision["num_hidden_layers"])
    writer.add_vision_head_count(vision["num_attention_heads"])
    writer.add_vision_attention_layernorm_eps(vision["layer_norm_eps"])
    writer.add_vision_projector_scale_factor(config["scale_factor"])
    writer.add_vision_image_mean([0.5] * 3)
    writer.add_vision_image_std([0.5] * 3)
    writer.add_vision_use_gelu(True)
    names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.MMPROJ, 99)
    own = [name for name in weights if "vision_model" in name or "connector" in name]
    write(writer, {names.get_name(name, (".weight", ".bias")): weights[name] for name in own})


# From the names of transformers to those of OpenAI, in this order.
WHISPER_NAMES = {
    "model.": "",
    "layers": "blocks",
    "self_attn_layer_norm": "attn_ln",
    "encoder_attn_layer_norm": "cross_attn_ln",
    "final_layer_norm": "mlp_ln",
    "self_attn": "attn",
    "encoder_attn": "cross_attn",
    "q_proj": "query",
    "k_proj": "key",
    "v_proj": "value",
    "out_proj": "out",
    "fc1": "mlp.0",
    "fc2": "mlp.2",
    "encoder.layer_norm": "encoder.ln_post",
    "decoder.layer_norm": "decoder.ln",
    "embed_positions.weight": "positional_embedding",
    "embed_tokens": "token_embedding",
}


def whisper(folder: Path, path: Path) -> None:
    """Sizes, the filters of the spectrum, the vocabulary, and then each tensor."""
    config = json.loads((folder / "config.json").read_text())
    sizes = "vocab_size max_source_positions d_model encoder_attention_heads encoder_layers "
    sizes += "max_target_positions d_model decoder_attention_heads decoder_layers num_mel_bins"
    filters = json.loads((folder / "preprocessor_config.json").read_text())["mel_filters"]
    filters = np.array(filters, dtype=np.float32)
    vocabulary = json.loads((folder / "vocab.json").read_text())
    # GPT-2 writes each byte that is no visible letter as a letter from 256 on.
    visible = [*range(33, 127), *range(161, 173), *range(174, 256)]
    others = [byte for byte in range(256) if byte not in visible]
    byte_of = {chr(it): it for it in visible} | {chr(256 + at): it for at, it in enumerate(others)}
    with path.open("wb") as file:
        file.write(b"lmgg" + struct.pack("<11i", *(config[name] for name in sizes.split()), 1))
        file.write(struct.pack("<2i", *filters.shape) + filters.tobytes())
        file.write(struct.pack("<i", len(vocabulary)))
        for token in sorted(vocabulary, key=vocabulary.get):
            file.write(struct.pack("<i", len(token)) + bytes(map(byte_of.get, token)))
        for name, data in load_file(folder / "model.safetensors").items():
            for old, new in WHISPER_NAMES.items():
                name = name.replace(old, new)
            is_half = data.ndim > 1 and "positional" not in name
            data = data.reshape(-1, 1) if "conv" in name and "bias" in name else data
            head = [data.ndim, len(name), is_half, *reversed(data.shape)]
            file.write(struct.pack(f"<{len(head)}i", *head) + name.encode())
            file.write(data.astype(np.float16 if is_half else np.float32).tobytes())


def main() -> None:
    """Makes all three."""
    folder = fetch("HuggingFaceTB/SmolVLM-256M-Instruct")
    config = json.loads((folder / "config.json").read_text())
    weights = load_file(folder / "model.safetensors")
    for name, longest in [("whole", 2048), ("quick", 0)]:
        (OUT / name).mkdir()
        projector(config, weights, longest, OUT / name / "mmproj-smolvlm-Q8_0.gguf")
    language_model(folder, config["text_config"], weights, OUT / "whole/smolvlm.gguf")
    (OUT / "quick/smolvlm.gguf").hardlink_to(OUT / "whole/smolvlm.gguf")
    whisper(fetch("openai/whisper-tiny"), OUT / "ggml-tiny.bin")


if __name__ == "__main__":
    main()
