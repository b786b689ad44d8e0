"""How often a chat finds the passage with the answer, in all paragraphs of XQuAD as one document.

retrieval.py PROGRAM XQUAD CHAT_MODEL [EMBEDDING_MODEL]

The chat model has 8,192 tokens of context, so the node retrieves 2,000. Each turn is left as soon
as it shows its passages. Each question is asked first in a chat, before a follow-up, and after a
question about another subject. The answers in between say nothing.
"""

import json
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

from running import Node

FOLLOW_UPS = [
    "Can you quote the exact sentence that says so?",
    "Are you sure about that? Please check the document again.",
    "Explain that in simple words for a child.",
    "Tell me more about this, including the year and the people involved.",
    "Kannst du das bitte genauer erklären?",
    "Why?",
    "Who else thought so, and what did they write about it at the time?",
]
AIMS = {"first question": 0.9, "follow-up": 0.95, "new subject": 0.97}


def post(url: str, body: object) -> Any:
    headers = {"Content-Type": "application/json", "X-Mesh-Browser": "0" * 32}
    return urlopen(Request(url, json.dumps(body).encode(), headers))


def questions(paragraphs: list[Any]) -> Iterator[tuple[str, int]]:
    """Each with the place of its answer in the document."""
    start = 0
    for paragraph in paragraphs:
        for it in paragraph["qas"]:
            yield it["question"], start + it["answers"][0]["answer_start"]
        start += len(paragraph["context"]) + 2


def retrieved(api: str, model: str, document: str, chat: list[str]) -> dict[str, Any]:
    *earlier, question = [
        f'{chat[0]}\n\n<document name="xquad">\n{document}\n</document>',
        *chat[1:],
    ]
    said = [(role, text) for it in earlier for role, text in [("user", it), ("assistant", "Hm.")]]
    messages = [{"role": role, "content": text} for role, text in said]
    turn = {"messages": messages, "question": question, "settings": {"model": model}}
    with post(f"{api}/chat/turns", turn) as lines:
        for line in map(json.loads, lines):
            notes: dict[str, Any] = line.get("answer", {}).get("notes", {})
            if "passages" in notes:
                return notes
    sys.exit(f"the turn has no passages: {line}")


def measure(api: str, model: str, paragraphs: list[Any], has_vectors: bool, case: str) -> bool:
    document = "\n\n".join(it["context"] for it in paragraphs)
    found: list[bool] = []
    tokens: list[int] = []
    asked = list(questions(paragraphs))
    for at, (question, place) in enumerate(asked):
        chats = {
            "first question": [question],
            "follow-up": [question, FOLLOW_UPS[at % len(FOLLOW_UPS)]],
            "new subject": [asked[at - len(asked) // 2][0], question],
        }
        notes = retrieved(api, model, document, chats[case])
        if bool(notes.get("ranked_by")) != has_vectors:
            sys.exit("the document was not embedded in time")
        texts = [it["text"] for it in notes["passages"]]
        found.append(any(0 <= place - document.find(it) < len(it) for it in texts))
        if len(found) % 50 == 0:
            counted = post(f"{api}/tokenize", {"model": model, "prompt": "\n".join(texts)})
            tokens.append(json.load(counted)["count"])
    share = sum(found) / len(found)
    print(
        f"{'words and vectors' if has_vectors else 'words'}, {case}: {sum(found)} of {len(found)}, "
        f"{share:.1%}, with {sum(tokens) // len(tokens)} tokens (at most {max(tokens)})"
    )
    return share >= AIMS[case]


def main(program: str, xquad: str, models: list[str]) -> bool:
    articles = json.loads(Path(xquad).read_text(encoding="utf-8"))["data"]
    paragraphs = [it for article in articles for it in article["paragraphs"]]
    served = [word for it in models for word in ("--model", it)]
    with (
        tempfile.TemporaryDirectory() as folder,
        closing(Node(program, Path(folder, "home"), *served)) as node,
    ):
        while len(listed := json.load(urlopen(f"{node.api}/v1/models"))["data"]) < len(models):
            time.sleep(0.2)
        model = next(it["id"] for it in listed if not it["mesh"].get("embeds"))
        met = [measure(node.api, model, paragraphs, len(models) > 1, it) for it in AIMS]
        return all(met)


if __name__ == "__main__":
    sys.exit(not main(sys.argv[1], sys.argv[2], sys.argv[3:]))
