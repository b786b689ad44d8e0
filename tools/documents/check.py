"""Writes random documents with Chromium and LibreOffice, and finds every value again in a node's
reading of them: once, in its row, and under its heading.

check.py PROGRAM [FIRST_SEED [COUNT]]

For comparison, it counts what `pdftotext -layout` finds. There, a value is in its column if its
heading is the nearest one above it.
"""

import json
import re
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from urllib.request import Request, urlopen

from documents import Document, Table, generate, html, sheet

sys.path.insert(0, str(Path(__file__).parent.parent / "bench"))
from running import Node

# Where a value was found: the name of its row, and its heading.
Places = dict[str, list[tuple[str, str]]]
VALUE = re.compile(r"-?\d[\d,]*\.\d\d")
ROW = re.compile(r"R\d+x")


def run(*command: str | Path) -> str:
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def write(folder: Path, documents: dict[int, Document]) -> Iterator[tuple[str, int, Path]]:
    """Each file, with its kind and its seed."""
    for seed, document in documents.items():
        page, pdf = folder / f"{seed}.html", folder / f"{seed}.pdf"
        page.write_text(html(document, is_wide=False), encoding="utf-8")
        (folder / f"{seed}.fods").write_text(sheet(document), encoding="utf-8")
        flags = ["--headless", "--no-sandbox", "--no-pdf-header-footer"]
        flags += ["--host-resolver-rules=MAP * ~NOTFOUND", f"--user-data-dir={folder}/chromium"]
        flags += ["--disable-pdf-tagging"] if seed % 2 else []
        run("chromium", *flags, f"--print-to-pdf={pdf}", page)
        yield "Chromium pdf", seed, pdf
        page.write_text(html(document, is_wide=True), encoding="utf-8")
    office = ["soffice", f"-env:UserInstallation=file://{folder}/office", "--headless"]
    writer = ["--infilter=HTML (StarWriter)"]
    for program, source, flags, kinds in [
        ("Writer", "html", writer, "pdf docx odt doc rtf"),
        ("Calc", "fods", [], "pdf xlsx ods xls"),
    ]:
        sources = [folder / f"{seed}.{source}" for seed in documents]
        for kind in kinds.split():
            run(*office, *flags, "--convert-to", kind, "--outdir", folder / program, *sources)
            for seed in documents:
                yield f"{program} {kind}", seed, folder / program / f"{seed}.{kind}"


def in_markdown(text: str) -> Places:
    places: Places = {}
    lines = text.replace("*", "").replace("\\", "").splitlines()
    headings: list[str] = []
    for line, following in zip(lines, [*lines[1:], ""], strict=True):
        cells = [it.strip() for it in line.split("|")] if line.startswith("|") else []
        if following.startswith("| ---"):
            headings = cells
        for heading, cell in zip(headings, cells, strict=False):
            for value in VALUE.findall(cell):
                places.setdefault(value, []).append(("".join(ROW.findall(line)), heading))
    return places


def in_layout(text: str, tables: list[Table]) -> Places:
    places: Places = {}
    names = re.compile("|".join(it for table in tables for it in table.headings))
    headings: list[re.Match[str]] = []
    for line in text.splitlines():
        headings = list(names.finditer(line)) or headings
        for value in VALUE.finditer(line) if headings else []:
            gaps = [
                (max(it.start() - value.end(), value.start() - it.end()), it[0]) for it in headings
            ]
            places.setdefault(value[0], []).append(("".join(ROW.findall(line)), min(gaps)[1]))
    return places


def misplaced(tables: list[Table], places: Places, has_rows: bool = True) -> Iterator[str]:
    for table in tables:
        for row, heading, value in table.values():
            found = places.get(value, [])
            if [(it[0] if has_rows else row, it[1]) for it in found] != [(row, heading)]:
                yield f"{value} of {row} under {heading} is at {found}"


def lost(document: Document, text: str) -> list[str]:
    words = " ".join(text.replace("*", "").replace("\\", "").split())
    return [f"{it} is missing" for it in document.phrases if it not in words]


def check(read: Callable[[Path], str], seeds: range, folder: Path) -> bool:
    documents = {seed: generate(seed) for seed in seeds}
    counts: dict[str, Counter[str]] = {}
    for kind, seed, file in write(folder, documents):
        document, text = documents[seed], read(file)
        tables = document.tables[:1] if kind.startswith("Calc") else document.tables
        faults = list(misplaced(tables, in_markdown(text)))
        count = counts.setdefault(kind, Counter())
        count["values"] += sum(len(list(it.values())) for it in tables)
        if not kind.startswith("Calc"):
            faults += lost(document, text)
            count["values"] += len(document.phrases)
        count["node"] += len(faults)
        if faults:
            print(f"seed {seed}, {kind}: {faults[0]}, and {len(faults) - 1} more")
        if file.suffix == ".pdf":
            layout = run("pdftotext", "-layout", file, "-")
            count["pdftotext"] += len(list(misplaced(tables, in_layout(layout, tables), False)))
            count["pdftotext"] += 0 if kind.startswith("Calc") else len(lost(document, layout))
    print(f"{'':14}{'values':>8}{'wrong: node':>14}{'pdftotext':>11}")
    for kind, count in counts.items():
        other = count["pdftotext"] if kind.endswith("pdf") else ""
        print(f"{kind:14}{count['values']:8}{count['node']:14}{other:>11}")
    return not any(it["node"] for it in counts.values())


def read_by(node: Node, file: Path) -> str:
    headers = {"Content-Type": "application/octet-stream"}
    with urlopen(Request(f"{node.api}/chat/documents", file.read_bytes(), headers)) as answer:
        return str(json.load(answer)["text"])


def main(program: str, first: str = "0", count: str = "40") -> bool:
    seeds = range(int(first), int(first) + int(count))
    with tempfile.TemporaryDirectory() as name, closing(Node(program, Path(name, "home"))) as node:
        return check(lambda file: read_by(node, file), seeds, Path(name))


if __name__ == "__main__":
    sys.exit(not main(*sys.argv[1:]))
