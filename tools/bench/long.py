#!/usr/bin/env python3
"""Long conversations through one hop. It fails if a figure misses its aim.

short      small versions of an agent's conversation and of `moves`, which only count tokens
moves      a conversation of 4,000 tokens, and one of 12,000, moves to another provider
providers  the first token of 4,000 words with two equal providers, and with one
granite, hybrid, window
           an agent's conversation with that model: the prompt tokens that a node and llama.cpp's
           server compute, and the speed of a short answer beside the kept conversation
"""

import argparse
import json
import statistics
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import starmap
from pathlib import Path
from typing import Any

import moves
from sides import Lab, Side
from speed import spread, words

# MiB. The conversation fits in the context, but a copy of it does not fit beside it.
MEMORY = {"granite": 2600, "hybrid": 1200, "window": 1400}
# The words that make a first prompt of 12,000 tokens.
WORDS = {"granite": 6_500, "hybrid": 10_900, "window": 10_900}
PATH = {"type": "object", "properties": {"path": {"type": "string"}}}
TOOL = {"name": "read_file", "description": "Reads a file.", "parameters": PATH}
# A turn may read the end of the last prompt again, where a template begins the answer.
REREAD_MAX = 16


@contextmanager
def lab_of(model: Path, node: str) -> Iterator[Lab]:
    """Each program gets one thread, so that two providers or two parts can run side by side."""
    with (
        tempfile.TemporaryDirectory(prefix="long-") as folder,
        closing(Lab(str(model), node, 1, Path(folder))) as lab,
    ):
        yield lab


def ask(side: Side, messages: list[Any], **more: object) -> tuple[int, int]:
    """The tokens of a prompt, and how many of them were cached."""
    body = {"model": side.model, "messages": messages, "max_tokens": 4, "temperature": 0}
    usage = json.load(side.post(side.port, "/v1/chat/completions", body | more))["usage"]
    return usage["prompt_tokens"], usage["prompt_tokens_details"]["cached_tokens"]


def tool_turn(turn: int, in_text: bool) -> list[Any]:
    """A call and its result. With `in_text` they are written as a node writes them for a template
    that has no place for calls."""
    said, arguments, result = "I will read it.", {"path": f"{turn}.txt"}, words(40, 1 + turn)
    if in_text:
        written = json.dumps({"name": "read_file", "arguments": arguments})
        return [
            {"role": "assistant", "content": f"{said}\n<tool_call>\n{written}\n</tool_call>"},
            {"role": "user", "content": f"<tool_response>\n{result}\n</tool_response>"},
        ]
    function = {"name": "read_file", "arguments": json.dumps(arguments)}
    call = {"id": f"call_{turn}", "type": "function", "function": function}
    return [
        {"role": "assistant", "content": said, "tool_calls": [call]},
        {"role": "tool", "tool_call_id": call["id"], "content": result},
    ]


def converse(side: Side, length: int, turns: int, in_text: bool = False) -> tuple[int, int]:
    """Returns the prompt tokens computed, and the most that one turn read again."""
    messages: list[Any] = [
        {"role": "system", "content": words(length, 0)},
        {"role": "user", "content": "Find the bug in these files."},
    ]
    computed, reread, lengths, begin = 0, 0, [0], time.monotonic()
    for turn in range(turns + 1):
        prompt, cached = ask(side, messages, tools=[{"type": "function", "function": TOOL}])
        computed, reread = computed + prompt - cached, max(reread, lengths[-1] - cached)
        lengths.append(prompt)
        if turn % 2 == 1:
            title = {"role": "user", "content": f"Write a title for: {words(60, 100 + turn)}"}
            prompt, cached = ask(side, [title])
            computed += prompt - cached
        messages += tool_turn(turn, in_text)
    took = time.monotonic() - begin
    sizes = f"{lengths[1]} to {lengths[-1]} tokens"
    print(f"{side.model}, {side.name}: {sizes}, {computed} computed in {took:.0f} s")
    return computed, reread


def verdict(figure: str, is_met: bool) -> bool:
    print(f"{'ok    ' if is_met else 'MISSED'} {figure}")
    return is_met


def short(models: Path, node: str) -> Iterator[bool]:
    for file, memory, length in [
        ("smol.gguf", "160MiB", 900),
        ("long/hybrid.gguf", "760MiB", 3000),
        ("long/window.gguf", "900MiB", 1200),
    ]:
        with lab_of(models / file, node) as lab:
            _, reread = converse(lab.node("node", "--memory", memory), length, 3)
            yield verdict(f"most tokens that a turn read again: {reread}", reread <= REREAD_MAX)


def short_moves(models: Path, node: str) -> Iterator[bool]:
    # Even a debug build copies each of these several times as fast as it reads it.
    for file, length, *flags in [
        ("smol.gguf", "1400", "--exact", "--cache-type", "q8_0"),
        ("long/hybrid.gguf", "1500"),
        ("long/window.gguf", "3000", "--cache-type", "q4_0"),
    ]:
        print(file, *flags)
        with lab_of(models / file, node) as lab:
            yield from starmap(verdict, moves.counts(moves.House(lab, int(length), *flags)))


def long_moves(models: Path, node: str) -> Iterator[bool]:
    # SmolLM2's context ends at 8,192 tokens.
    for file, length in [("smol.gguf", 3_800), ("long/granite.gguf", WORDS["granite"])]:
        with lab_of(models / file, node) as lab:
            house = moves.House(lab, length, "--context", "16384", "--speculation", "off")
            yield from starmap(verdict, moves.figures(house))


def agent(model: Path, node: str) -> Iterator[bool]:
    memory = MEMORY[model.stem]
    flags = ["--memory", f"{memory}MiB", "--cache-type", "f16", "--speculation", "off"]
    with lab_of(model, node) as lab:
        kept, empty = lab.node("node", *flags), lab.node("empty", *flags)
        own, _ = converse(kept, WORDS[model.stem], 20)
        ratios = []
        for number in range(9):
            sides = [kept, empty] if number % 2 else [empty, kept]
            rates = {it.name: it.ask(f"Tell story {number}.", 64).rate() for it in sides}
            ratios.append(rates["node"] / rates["empty"])
        figure = f"a short answer beside it / without it: {spread(ratios, 2)}"
        yield verdict(figure, statistics.median(ratios) >= 0.9)
        context = json.loads(get(kept.port, f"/v1/models/{kept.model}"))["mesh"]["context"]
    with lab_of(model, node) as lab:
        # The server has the same context, and 8 GiB for copies on top of it.
        server = lab.server("server", 4, tokens=context)
        # With Granite's template the server would leave the calls out of the conversation.
        theirs, _ = converse(server, WORDS[model.stem], 20, in_text=model.stem == "granite")
    yield verdict(f"tokens computed / the server's: {own / theirs:.3f}", own <= 1.05 * theirs)


def providers(model: Path, node: str) -> Iterator[bool]:
    with lab_of(model, node) as lab:
        one, two = lab.node("one"), lab.node("two")
        second = lab.join(two, "second", "--model", str(model), "--threads", "1")
        deadline = time.monotonic() + 60
        while len(json.loads(second.run("status", "--json"))["peers"]) < 2:
            if time.monotonic() > deadline:
                sys.exit("the second provider has not met its two peers within a minute")
            time.sleep(0.1)
        ratios, moved = [], 0
        for number in range(3):
            sides = [one, two] if number % 2 else [two, one]
            answers = {it.name: it.ask(words(4_000, number), 2) for it in sides}
            print({name: f"{it.times[0]:.1f} s" for name, it in answers.items()})
            ratios.append(answers["two"].times[0] / answers["one"].times[0])
            moved += answers["two"].moves
    figure = f"first token with two providers / with one: {spread(ratios, 2)}, {moved} moves"
    yield verdict(figure, statistics.median(ratios) <= 1.1 and moved == 0)


def get(port: int, path: str) -> bytes:
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    return bytes(direct.open(f"http://127.0.0.1:{port}{path}").read())


def main() -> None:
    layout = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=layout)
    parser.add_argument("node", help="the program mesh-node")
    parser.add_argument("models", type=Path, help="the folder of the tests' models")
    parser.add_argument("parts", nargs="+", choices=["short", "moves", "providers", *MEMORY])
    options = parser.parse_args()
    results: list[bool] = []
    for part in options.parts:
        if part == "short":
            results += short(options.models, options.node)
            results += short_moves(options.models, options.node)
        elif part == "moves":
            results += long_moves(options.models, options.node)
        elif part == "providers":
            results += providers(options.models / "smol.gguf", options.node)
        else:
            results += agent(options.models / f"long/{part}.gguf", options.node)
    sys.exit(not all(results))


if __name__ == "__main__":
    main()
