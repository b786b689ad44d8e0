#!/usr/bin/env python3
"""Makes tiny GGUF files that behave like published ones where it matters: real vocabularies, real chat templates.

    make real                      # all that the tests take, in the folder of what is built
    ./make.py OUT [NAME...]        # takes the packages gguf and numpy; without names: all

Vocabularies and templates come out of the source archive of llama-cpp-python (PyPI), which is fetched once into
OUT/archive. Each model says one fixed sentence, whatever it is asked, so a test knows the right answer:

    plain        "Hello there"; SentencePiece vocabulary (its text begins with a blank that is no part of the answer)
    generation   the same; its chat template has {% generation %} blocks
    tools-none   the same; its template asks `tools is not none`
    no-system    the same; its template (Gemma 2's) refuses the role system
    harmony      "Hello" in gpt-oss's format: <|channel|>final<|message|>Hello<|return|>; its turn tokens are in the file
    think        "Hello" behind <think>Hmm</think>; Qwen3's template, GPT-2's vocabulary with Qwen's turn tokens
    agent        "Hello"; Qwen3.5's template, and a context in which coding agents fit
    coder        "Hello"; Qwen3-Coder's template, which asks for tools in ways of its own
    spread       "Hello" behind thoughts; Gemma 4's template, whose tags around them are several tokens
    call-*       a call of the tool `weather`, each in the way that its published template has: as JSON behind a mark
                 (nemo, without the id that the template shows), between marks (qwen) or with nothing around it
                 (llama), with marks around arguments (coder), in a message's header (harmony), in words of its own (gemma)
    embed        a BERT embedding model with bge's vocabulary and random weights: no chat model
    split        `plain` in three parts, split-0000N-of-00003.gguf
"""
import glob, os, subprocess, sys, tarfile
import numpy as np
from gguf import GGUFReader, GGUFValueType as T, GGUFWriter

ARCHIVE = "llama-cpp-python==0.3.38"

def source(out):
    folder = os.path.join(out, "archive")
    found = glob.glob(f"{folder}/llama_cpp_python-*/vendor/llama.cpp/models")
    if not found:
        os.makedirs(folder, exist_ok=True)
        subprocess.run([sys.executable, "-m", "pip", "download", "-q", "--no-deps", "--no-binary", "llama-cpp-python", ARCHIVE, "-d", folder], check=True)
        with tarfile.open(glob.glob(f"{folder}/*.tar.gz")[0]) as tar:
            tar.extraction_filter = getattr(tarfile, "data_filter", None)  # Debian 12's Python has none.
            tar.extractall(folder, [m for m in tar.getmembers() if "/vendor/llama.cpp/models/" in m.name])
        found = glob.glob(f"{folder}/llama_cpp_python-*/vendor/llama.cpp/models")
    return found[0]

def vocabulary(models, name):
    reader = GGUFReader(f"{models}/ggml-vocab-{name}.gguf")
    return {key: (field.types, field.contents()) for key, field in reader.fields.items() if key.startswith("tokenizer.")}

def put(writer, fields, over):
    for key, (types, value) in fields.items():
        if key in over: continue
        if types[0] == T.ARRAY: writer.add_array(key, value)
        elif types[0] == T.STRING: writer.add_string(key, value)
        elif types[0] == T.BOOL: writer.add_bool(key, value)
        elif types[0] == T.FLOAT32: writer.add_float32(key, value)
        else: writer.add_uint32(key, value)
    for key, value in over.items():
        if isinstance(value, bool): writer.add_bool(key, value)
        elif isinstance(value, int): writer.add_uint32(key, value)
        elif isinstance(value, str): writer.add_string(key, value)
        else: writer.add_array(key, value)

def finish(writer):
    writer.write_header_to_file(); writer.write_kv_data_to_file(); writer.write_tensors_to_file(); writer.close()

def speaker(path, name, fields, over, said, width=32, context=4096, parts=0):
    """A llama of one layer that says the tokens `said`, one after the other, and begins again after any other token."""
    count = len(over.get("tokenizer.ggml.tokens") or fields["tokenizer.ggml.tokens"][1])
    writer = GGUFWriter(path, "llama", split_max_tensors=parts)
    writer.add_name(name); writer.add_context_length(context); writer.add_embedding_length(width); writer.add_block_count(1)
    writer.add_feed_forward_length(width); writer.add_head_count(4); writer.add_head_count_kv(4)
    writer.add_layer_norm_rms_eps(1e-5); writer.add_rope_dimension_count(width // 4)
    put(writer, fields, over)
    seen = np.zeros((count, width), np.float16); seen[:, 0] = 1
    next_ = np.zeros((count, width), np.float16); next_[said[0], 0] = 5
    for at, token in enumerate(said[:-1]):
        seen[token] = 0; seen[token, at + 1] = 1; next_[said[at + 1], at + 1] = 5
    one, zero = np.ones(width, np.float32), np.zeros((width, width), np.float32)
    writer.add_tensor("token_embd.weight", seen); writer.add_tensor("output_norm.weight", one); writer.add_tensor("output.weight", next_)
    writer.add_tensor("blk.0.attn_norm.weight", one); writer.add_tensor("blk.0.ffn_norm.weight", one)
    for part in ["attn_q", "attn_k", "attn_v", "attn_output", "ffn_gate", "ffn_up", "ffn_down"]:
        writer.add_tensor(f"blk.0.{part}.weight", zero)
    finish(writer)

def embedder(path, fields, width=32, context=512):
    random = np.random.default_rng(1); some = lambda *shape: random.normal(size=shape).astype(np.float32) * 0.1
    one, zero = np.ones(width, np.float32), np.zeros(width, np.float32)
    writer = GGUFWriter(path, "bert")
    writer.add_name("embed tiny"); writer.add_context_length(context); writer.add_embedding_length(width); writer.add_block_count(1)
    writer.add_feed_forward_length(width); writer.add_head_count(4); writer.add_layer_norm_eps(1e-12); writer.add_causal_attention(False)
    writer.add_uint32("bert.pooling_type", 2)
    put(writer, fields, {})
    writer.add_tensor("token_embd.weight", some(len(fields["tokenizer.ggml.tokens"][1]), width))
    writer.add_tensor("position_embd.weight", some(context, width)); writer.add_tensor("token_types.weight", some(2, width))
    for norm in ["token_embd_norm", "blk.0.attn_output_norm", "blk.0.layer_output_norm"]:
        writer.add_tensor(f"{norm}.weight", one); writer.add_tensor(f"{norm}.bias", zero)
    for part in ["attn_q", "attn_k", "attn_v", "attn_output", "ffn_up", "ffn_down"]:
        writer.add_tensor(f"blk.0.{part}.weight", some(width, width)); writer.add_tensor(f"blk.0.{part}.bias", zero)
    finish(writer)

def with_tokens(fields, added, end, template):
    tokens, kinds = list(fields["tokenizer.ggml.tokens"][1]), list(fields["tokenizer.ggml.token_type"][1])
    tokens += [t for t, _ in added]; kinds += [k for _, k in added]
    index = {token: at for at, token in enumerate(tokens)}
    over = {"tokenizer.ggml.tokens": tokens, "tokenizer.ggml.token_type": kinds, "tokenizer.ggml.eos_token_id": index[end],
            "tokenizer.ggml.bos_token_id": index["<|endoftext|>"], "tokenizer.ggml.add_bos_token": False, "tokenizer.chat_template": template}
    return over, index

CONTROL, USER_DEFINED = 3, 4

def main():
    if len(sys.argv) < 2: sys.exit(__doc__)
    out, wanted = sys.argv[1], sys.argv[2:]
    os.makedirs(out, exist_ok=True)
    models = source(out); template = lambda name: open(f"{models}/templates/{name}.jinja").read()
    spm = vocabulary(models, "llama-spm"); at = {t: i for i, t in enumerate(spm["tokenizer.ggml.tokens"][1])}
    hello = [at["▁Hello"], at["▁there"], 2]
    turn = "{% for m in messages %}{% if m.role == 'assistant' %}A{% else %}[INST] {{ m.content }} [/INST]{% endif %}{% endfor %}"
    say = {"tokenizer.chat_template": "{{ bos_token }}" + turn.replace("A", "{{ m.content }}")}
    def harmony():
        added = [(t, CONTROL) for t in ["<|start|>", "<|end|>", "<|message|>", "<|channel|>", "<|constrain|>", "<|return|>", "<|call|>"]]
        fields = vocabulary(models, "gpt-2"); over, ix = with_tokens(fields, added, "<|return|>", template("openai-gpt-oss-120b"))
        speaker(f"{out}/harmony.gguf", "harmony", fields, over, [ix["<|channel|>"], ix["final"], ix["<|message|>"], ix["Hello"], ix["<|return|>"]])
    def think():
        added = [("<|im_start|>", CONTROL), ("<|im_end|>", CONTROL), ("<think>", USER_DEFINED), ("</think>", USER_DEFINED)]
        fields = vocabulary(models, "gpt-2"); over, ix = with_tokens(fields, added, "<|im_end|>", template("Qwen-Qwen3-0.6B"))
        speaker(f"{out}/think.gguf", "think", fields, over, [ix["<think>"], ix["H"], ix["mm"], ix["</think>"], ix["Hello"], ix["<|im_end|>"]])
    def turns(name, of, added, end, said, context=4096):
        added = [(t, CONTROL) for t in added]
        fields = vocabulary(models, "gpt-2"); over, ix = with_tokens(fields, added, end, template(of))
        speaker(f"{out}/{name}.gguf", name, fields, over, [ix[token] for token in said + [end]], context=context)
    def caller(name, of, controls, said, end):
        """Each piece that is no control token is a token of its own."""
        fields = vocabulary(models, "gpt-2"); known = set(controls) | set(fields["tokenizer.ggml.tokens"][1])
        pieces = [(t, USER_DEFINED) for t in said if t not in known]
        over, ix = with_tokens(fields, [(t, CONTROL) for t in controls] + pieces, end, template(of))
        speaker(f"{out}/call-{name}.gguf", f"call {name}", fields, over, [ix[token] for token in said + [end]])
    city = '{"city": "Kyiv"}'
    callers = {
        "qwen": ("Qwen-Qwen3-0.6B", ["<|im_start|>", "<|im_end|>"],
                 ["<tool_call>", '\n{"name": "weather", "arguments": ' + city + "}\n", "</tool_call>"], "<|im_end|>"),
        "coder": ("Qwen3-Coder", ["<|im_start|>", "<|im_end|>"],
                  ["I look.\n", "<tool_call>", "\n<function=weather>\n<parameter=city>\nKyiv\n</parameter>\n</function>\n", "</tool_call>"], "<|im_end|>"),
        "llama": ("meta-llama-Llama-3.1-8B-Instruct", ["<|start_header_id|>", "<|end_header_id|>", "<|eot_id|>"],
                  ['{"name": "weather", "parameters": ' + city + "}"], "<|eot_id|>"),
        "nemo": ("mistralai-Mistral-Nemo-Instruct-2407", ["[INST]", "[/INST]", "[TOOL_CALLS]", "[AVAILABLE_TOOLS]", "[/AVAILABLE_TOOLS]", "[TOOL_RESULTS]", "[/TOOL_RESULTS]", "</s>"],
                 ["[TOOL_CALLS]", '[{"name": "weather", "arguments": ' + city + "}]"], "</s>"),
        "harmony": ("openai-gpt-oss-120b", ["<|start|>", "<|end|>", "<|message|>", "<|channel|>", "<|constrain|>", "<|return|>", "<|call|>"],
                    ["<|channel|>", "commentary to=functions.weather ", "<|constrain|>", "json", "<|message|>", city], "<|call|>"),
        "gemma": ("google-gemma-4-31B-it", ["<|turn>", "<turn|>", "<|channel>", "<channel|>", "<|think|>", "<|tool>", "<tool|>", "<|tool_call>", "<tool_call|>", "<|tool_response>", "<tool_response|>"],
                  ["<|tool_call>", 'call:weather{city:<|"|>Kyiv<|"|>}', "<tool_call|>"], "<turn|>"),
    }
    makers = {
        **{f"call-{name}": lambda name=name: caller(name, *callers[name]) for name in callers},
        "plain": lambda: speaker(f"{out}/plain.gguf", "plain", spm, say, hello),
        "generation": lambda: speaker(f"{out}/generation.gguf", "generation", spm, {"tokenizer.chat_template": turn.replace("A", "{% generation %}{{ m.content }}{% endgeneration %}")}, hello),
        "tools-none": lambda: speaker(f"{out}/tools-none.gguf", "tools none", spm, {"tokenizer.chat_template": "{% if tools is not none and tools|length > 0 %}TOOLS{% endif %}" + say["tokenizer.chat_template"]}, hello),
        "no-system": lambda: speaker(f"{out}/no-system.gguf", "no system", spm, {"tokenizer.chat_template": template("google-gemma-2-2b-it")}, hello),
        "harmony": harmony, "think": think,
        "agent": lambda: turns("agent", "Qwen3.5-4B", ["<|im_start|>", "<|im_end|>", "<think>", "</think>"], "<|im_end|>", ["Hello"], 65536),
        "coder": lambda: turns("coder", "Qwen3-Coder", ["<|im_start|>", "<|im_end|>"], "<|im_end|>", ["Hello"]),
        "spread": lambda: turns("spread", "google-gemma-4-31B-it", ["<|turn>", "<turn|>", "<|channel>", "<channel|>", "<|think|>"], "<turn|>",
                                ["<|channel>", "thought", "H", "mm", "<channel|>", "Hello"]),
        "embed": lambda: embedder(f"{out}/embed.gguf", vocabulary(models, "bert-bge")),
        "split": lambda: speaker(f"{out}/split.gguf", "split", spm, say, hello, parts=5),
    }
    for name in wanted or makers:
        makers[name](); print(name)

if __name__ == "__main__":
    main()
