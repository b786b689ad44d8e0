"""Checks fields.toml against the request types of the makers' SDKs, and against a node.

Each field and variant is sent once. The status and the header `x-mesh-ignored` tell what the node
does with it. `--write` rewrites the table from these answers: read the difference before a commit.
"""

import collections.abc
import json
import re
import sys
import textwrap
import tomllib
import types
import typing
import urllib.error
import urllib.request
from pathlib import Path

import typing_extensions as extensions
from anthropic.types import message_count_tokens_params, message_create_params
from anthropic.types.beta import message_create_params as beta_params
from common import MODEL, TEXT, URL
from ollama import _types as ollama
from openai.types import completion_create_params, embedding_create_params
from openai.types.audio import transcription_create_params, translation_create_params
from openai.types.chat import completion_create_params as chat_params
from openai.types.responses import response_create_params

TABLE = Path(__file__).with_name("fields.toml")
APPLIED, REFUSED, NO_EFFECT = CLASSES = ["applied", "refused", "no_effect"]
# The scripted engine reads this as one token with its probability.
SAID = "x\n<answers>\neA==:-1\n\n</answers>"
ASKED = {"messages": [{"role": "user", "content": SAID}]}
TOOLS = {"tools": [{"type": "function", "function": {"name": "x"}}]}
MESSAGES = ASKED | {"max_tokens": 9, "tools": [{"name": "x", "input_schema": {}}]}
# The type of each route's body, and a request to begin with. No model here transcribes, so those
# routes are only checked for being listed.
ROUTES = {
    "/v1/chat/completions": (
        chat_params.CompletionCreateParamsStreaming,
        ASKED | TOOLS | {"stream": True, "logprobs": True},
    ),
    "/v1/completions": (
        completion_create_params.CompletionCreateParamsStreaming,
        {"prompt": SAID, "stream": True},
    ),
    "/v1/responses": (
        response_create_params.ResponseCreateParamsStreaming,
        {
            "input": [{"role": "user", "content": SAID}],
            "tools": [{"type": "function", "name": "x"}],
        },
    ),
    "/v1/embeddings": (embedding_create_params.EmbeddingCreateParams, {"input": TEXT}),
    "/v1/audio/transcriptions": (
        transcription_create_params.TranscriptionCreateParamsStreaming,
        None,
    ),
    "/v1/audio/translations": (translation_create_params.TranslationCreateParams, None),
    "/v1/messages": (message_create_params.MessageCreateParamsStreaming, MESSAGES),
    "/v1/messages?beta=true": (beta_params.MessageCreateParamsStreaming, MESSAGES),
    "/v1/messages/count_tokens": (message_count_tokens_params.MessageCountTokensParams, MESSAGES),
    "/api/chat": (ollama.ChatRequest, ASKED | {"logprobs": True}),
    "/api/generate": (ollama.GenerateRequest, {"prompt": SAID, "logprobs": True}),
    "/api/embed": (ollama.EmbedRequest, {"input": TEXT}),
    "/api/embeddings": (ollama.EmbeddingsRequest, {"prompt": TEXT}),
}
# Values for fields whose type allows more than the API does. Schemas are not looked into.
SCHEMA = {"type": "object"}
SAMPLES = {
    "model": MODEL,
    "keep_alive": "5m",
    "context": [],
    "data": "eA==",
    "url": "data:image/png;base64,eA==",
    "image_url": {"url": "data:image/png;base64,eA=="},
    "images": ["eA=="],
    "think": True,
    "truncation": "auto",
    "include": ["message.output_text.logprobs"],
    "json_schema": {"name": "x", "schema": SCHEMA},
    "best_of": 2,
    "modalities": ["audio"],
} | dict.fromkeys(["schema", "parameters", "input_schema"], SCHEMA)
OPAQUE = {"schema", "parameters", "input_schema", "images"}


def alternatives(kind):
    """The types of a union, without annotations."""
    origin, arguments = extensions.get_origin(kind), extensions.get_args(kind)
    if origin in (extensions.Required, extensions.NotRequired, typing.Annotated):
        return alternatives(arguments[0])
    if origin in (typing.Union, types.UnionType):
        return [it for part in arguments for it in alternatives(part) if it is not type(None)]
    return [kind]


def item_of(kind):
    origin = extensions.get_origin(kind)
    is_list = origin in (list, collections.abc.Iterable) or "Sequence" in str(origin)
    return extensions.get_args(kind)[0] if is_list else None


def literals(kind):
    kinds = [it for it in alternatives(kind) if extensions.get_origin(it) is typing.Literal]
    return [value for it in kinds for value in extensions.get_args(it)]


def fields_of(kind):
    """The type of each field of an object, and whether it is required."""
    if hasattr(kind, "model_fields"):
        fields = kind.model_fields.items()
        return {name: (it.annotation, name in ("role", "name", "function")) for name, it in fields}
    if not extensions.is_typeddict(kind):
        return {}
    hints = extensions.get_type_hints(kind, include_extras=True).items()
    return {name: (it, "Required[" in str(it)[:40] or name == "type") for name, it in hints}


def sample(kind, name=""):
    """The least value of a type."""
    kinds = [it for it in alternatives(kind) if "Mapping" not in str(it)[:30]] or [None]
    kind = next((it for it in kinds if "PlainText" in str(it)), kinds[0])
    if name == "model" or (name in SAMPLES and (name != "context" or item_of(kind))):
        return SAMPLES[name]
    if literals(kind):
        return literals(kind)[0]
    if item_of(kind):
        return [sample(item_of(kind))]
    if fields := fields_of(kind):
        value = {key: sample(it, key) for key, (it, is_required) in fields.items() if is_required}
        value |= {key: SAMPLES[key] for key in ("schema", "image_url") if key in fields}
        return ({"content": "x"} if "role" in fields else {}) | value
    return {str: "user" if name == "role" else "x", int: 1, float: 0.5, bool: True}.get(kind, {})


class Route:
    def __init__(self, path, table):
        self.path, self.table, self.seen, self.found = path, table, set(), {}

    def walk(self, kind, path, body_with):
        """Visits the objects in a value. `body_with` makes a request that has such a value."""
        for it in alternatives(kind):
            if item_of(it):
                self.walk(item_of(it), f"{path}[]", lambda value: body_with([value]))
            elif (fields := fields_of(it)) and it not in self.seen:
                self.seen.add(it)
                tag = next((key for key in ("type", "role") if key in fields), None)
                tags = literals(fields[tag][0]) if tag else []
                own = f"{path}<{tags[0]}>" if tags else path
                if not tags or self.applies(own, body_with(sample(it))):
                    self.walk_fields(it, own, body_with)

    def walk_fields(self, kind, path, body_with):
        # Other fields repeat the types of tools.
        for name, (inner, _) in sorted(fields_of(kind).items(), key=lambda it: it[0] != "tools"):

            def with_field(value, name=name):
                role = {"role": "tool"} if name == "tool_name" and "role" in fields_of(kind) else {}
                return body_with((sample(kind) if path else {}) | role | {name: value})

            own = f"{path}.{name}".lstrip(".")
            is_tag = name in ("type", "role") and path.endswith(">")
            value = sample(inner, name)
            if not is_tag and self.applies(own, with_field(value)) and name not in OPAQUE:
                self.walk(inner, own, with_field)

    def applies(self, entry, fields):
        base = ROUTES[self.path][1]
        listed = next((it for it in CLASSES if entry in self.table.get(it, "").split()), None)
        if base is None:
            self.found[entry] = listed or "unlisted"
        elif entry not in self.found:
            self.found[entry] = self.observe(entry, base, fields)
        return self.found[entry] == APPLIED

    def observe(self, entry, base, fields):
        body = {"model": MODEL} | base | fields
        for name in ("messages", "input", "prompt"):
            if isinstance(fields.get(name), str) and name in base:
                body[name] = base[name]
        status, ignored, text = self.send(body)
        if "cannot read pictures" in text or "scripted engine" in text:
            # Any model takes a picture in an earlier message, and the script has to come last.
            body |= {it: body[it] + base[it] for it in ("messages", "input") if it in base}
            status, ignored, text = self.send(body)
        if "does not match the schema" in text:
            # The scripted engine follows no grammar, so its script has to be JSON.
            body = json.loads(json.dumps(body).replace("eA==:-1", "{}"))
            status, ignored, text = self.send(body)
        name = re.sub(r"<(\w+)>$", r".\1", entry)
        name = re.sub(r"<\w+>", "", name)
        if status == 200 or "cannot read pictures" in text:
            return NO_EFFECT if name in ignored.split(", ") else APPLIED
        is_named = entry.endswith(">") or name.split(".")[-1] in text
        return REFUSED if status == 400 and is_named else f"{status} {text}"

    def send(self, body):
        headers = {"content-type": "application/json"}
        request = urllib.request.Request(URL + self.path, json.dumps(body).encode(), headers)
        try:
            # The head is enough, and some scripted answers never end.
            with urllib.request.urlopen(request, timeout=60) as response:
                return response.status, response.headers.get("x-mesh-ignored", ""), ""
        except urllib.error.HTTPError as error:
            return error.code, "", error.read().decode()


def main():
    source = TABLE.read_text()
    tables, written, wrong = tomllib.loads(source), source.split("\n[")[0], []
    for path, (kind, _) in ROUTES.items():
        table = tables.get(path, {})
        route = Route(path, table)
        route.walk(kind, "", lambda body: body)
        listed = {entry: name for name in CLASSES for entry in table.get(name, "").split()}
        for entry in sorted(listed.keys() | route.found.keys()):
            if (was := listed.get(entry)) != (found := route.found.get(entry)):
                wrong.append(f"{path}: {entry} is listed as {was}, and is {found}")
        written += f'\n["{path}"]\n'
        for name in CLASSES:
            entries = " ".join(entry for entry, it in route.found.items() if it == name)
            lines = textwrap.fill(entries, 100, break_long_words=False)
            written += f'{name} = """\n{lines}\n"""\n' if entries else ""
    if "--write" in sys.argv:
        TABLE.write_text(written)
    if wrong:
        sys.exit("\n".join(wrong))
    print("ok  each field of the SDKs' requests is applied, refused or listed as having no effect")


if __name__ == "__main__":
    main()
