"""Random documents in which every number is unique, as HTML and as a spreadsheet."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from random import Random

WORDS = ["salary", "rent", "water", "office", "final", "transfer"]
WORDS += ["market", "north", "garden", "station", "repair", "visit"]
AMOUNTS = ["Debit", "Credit", "Balance", "Fee", "Tax"]
RAISED = str.maketrans("0123456789-", "⁰¹²³⁴⁵⁶⁷⁸⁹⁻")


@dataclass
class Table:
    headings: list[str]
    # A name, a text, and amounts, some of which are empty.
    rows: list[list[str]]
    attributes: str
    align: str

    def values(self) -> Iterator[tuple[str, str, str]]:
        """Each amount, after the name of its row and its heading."""
        for row in self.rows:
            amounts = zip(self.headings[2:], row[2:], strict=True)
            yield from ((row[0], heading, it.split()[0]) for heading, it in amounts if it)


@dataclass
class Document:
    font: str
    blocks: list[str] = field(default_factory=list)
    tables: list[Table] = field(default_factory=list)
    # What the text outside the tables must contain.
    phrases: list[str] = field(default_factory=list)


def words(random: Random, count: int) -> str:
    return " ".join(random.choices(WORDS, k=count))


def table(random: Random, numbers: Iterator[int]) -> Table:
    headings = ["Entry", "Text", *AMOUNTS[: random.randint(2, 5)]]
    filled, longest = random.choice([0.3, 0.6, 1]), random.choice([1, 3, 14])
    form = random.choice(["{:.2f}", "{:,.2f}", "-{:.2f}", "{:.2f} kr"])
    rows = []
    for _ in range(random.choice([1, 2, 5, 12, 70])):
        amounts = [form.format(next(numbers) / 100) for _ in headings[2:]]
        amounts = [it if random.random() < filled else "" for it in amounts]
        rows.append([f"R{next(numbers)}x", words(random, random.randint(1, longest)), *amounts])
    attributes = [
        random.choice(['border="1"', 'border="1" style="border-collapse: collapse"', ""]),
        random.choice(["", 'cellpadding="4"', 'cellpadding="8"', 'cellpadding="16"']),
        random.choice(["", 'width="100%"']),
    ]
    return Table(headings, rows, " ".join(attributes), random.choice(["left", "right", "center"]))


def generate(seed: int) -> Document:
    random = Random(seed)
    numbers = iter(random.sample(range(1_000, 1_000_000), 2_000))
    family = random.choice(["serif", "sans-serif", "monospace"])
    document = Document(f"{random.choice([9, 10, 12])}pt {family}")
    for _ in range(random.randint(1, 2)):
        alone, base, power = next(numbers), next(numbers), random.randint(-12, 12)
        document.blocks += ["<p>Invoice number</p>", f"<p>{alone}</p>"]
        document.blocks.append(f"<p>{words(random, 9)} {base}<sup>{power}</sup> units</p>")
        document.phrases += [f"{alone}", f"{base}{str(power).translate(RAISED)}"]
        if random.random() < 0.4:
            counted = [f"{words(random, 4)} {next(numbers)}" for _ in range(24)]
            style = f"columns: 2; text-align: {random.choice(['left', 'justify'])}"
            document.blocks.append(f'<div style="{style}">{" ".join(counted)}</div>')
            document.phrases += [it.split()[-1] for it in counted]
        document.tables.append(it := table(random, numbers))
        head = "".join(f"<th>{heading}</th>" for heading in it.headings)
        rows = [
            f"<tr><td>{name}</td><td>{text}</td>"
            + "".join(f'<td align="{it.align}" nowrap>{value}</td>' for value in amounts)
            + "</tr>"
            for name, text, *amounts in it.rows
        ]
        document.blocks.append(f"<table {it.attributes}><tr>{head}</tr>{''.join(rows)}</table>")
    return document


def html(document: Document, is_wide: bool) -> str:
    """LibreOffice breaks a number that does not fit its cell, so its page and cells are wide."""
    style = f"body, td, th {{ font: {document.font} }} tr {{ break-inside: avoid }}"
    body = "\n".join(document.blocks)
    if is_wide:
        style += "@page { size: 48cm 21cm }"
        body = body.replace(" nowrap", ' width="170"').replace("<tr><td>", '<tr><td width="120">')
    return f'<!doctype html><meta charset="utf-8"><style>{style}</style>{body}'


def sheet(document: Document) -> str:
    """The first table below a title, as a flat OpenDocument spreadsheet."""
    first = document.tables[0]
    rows = [["Statement"], [], first.headings]
    rows += [[name, text.split()[0], *amounts] for name, text, *amounts in first.rows]
    cell = "<table:table-cell><text:p>{}</text:p></table:table-cell>"
    body = "".join(
        f"<table:table-row>{''.join(map(cell.format, row or ['']))}</table:table-row>"
        for row in rows
    )
    names = " ".join(
        f'xmlns:{it}="urn:oasis:names:tc:opendocument:xmlns:{it}:1.0"'
        for it in ["office", "table", "text"]
    )
    kind = "application/vnd.oasis.opendocument.spreadsheet"
    return (
        f'<?xml version="1.0"?><office:document {names} office:mimetype="{kind}"><office:body>'
        f'<office:spreadsheet><table:table table:name="Sheet">{body}</table:table>'
        "</office:spreadsheet></office:body></office:document>"
    )
