"""Documents with text outside their body or off its line, and a PDF without embedded fonts."""

from docx import Document
from openpyxl import Workbook
from openpyxl.cell.rich_text import CellRichText, TextBlock
from openpyxl.cell.text import InlineFont
from openpyxl.comments import Comment
from pptx import Presentation
from reportlab.pdfbase import pdfmetrics
from reportlab.pdfbase.cidfonts import UnicodeCIDFont
from reportlab.pdfgen.canvas import Canvas

BODY, HEADER, FOOTER, COMMENT = "Rent is due", "Invoice 4711", "Account 99", "Too high"


def word() -> None:
    letter = Document()
    body = letter.add_paragraph(BODY)
    letter.add_comment(body.runs, text=COMMENT, author="Ada")
    letter.sections[0].header.paragraphs[0].text = HEADER
    letter.sections[0].footer.paragraphs[0].text = FOOTER
    letter.save("margins.docx")


def excel() -> None:
    book = Workbook()
    sheet = book.active
    sheet["A1"] = BODY
    sheet["A1"].comment = Comment(COMMENT, "Ada")
    sheet.oddHeader.center.text, sheet.oddHeader.center.font = HEADER, "Arial,Bold"
    sheet.oddFooter.left.text = FOOTER
    book.save("margins.xlsx")


def powerpoint() -> None:
    talk = Presentation()
    layout = talk.slide_layouts[5]
    slide = talk.slides.add_slide(layout)
    slide.shapes.title.text = BODY
    footer = next(it for it in layout.placeholders if it.placeholder_format.type.name == "FOOTER")
    slide.shapes.clone_placeholder(footer)
    slide.shapes[-1].text = FOOTER
    talk.save("margins.pptx")


def pdf() -> None:
    page = Canvas("standard-fonts.pdf", invariant=True)
    page.drawString(72, 760, BODY)
    lines = {
        "STSong-Light": "房租已到期",
        "HeiseiMin-W3": "家賃の支払い",
        "HYSMyeongJo-Medium": "집세 납부",
    }
    for row, (font, text) in enumerate(lines.items()):
        pdfmetrics.registerFont(UnicodeCIDFont(font))
        page.setFont(font, 12)
        page.drawString(72, 720 - 40 * row, text)
    page.textAnnotation(COMMENT)
    page.save()


def numbers() -> None:
    letter, talk, book = Document(), Presentation(), Workbook()
    paragraph = letter.add_paragraph()
    title = talk.slides.add_slide(talk.slide_layouts[5]).shapes.title.text_frame.paragraphs[0]
    cell = CellRichText()
    for text, height in [("10", 0), ("6", 1), (" and 101", 0), ("2", -1)]:
        place = [None, "superscript", "subscript"][height]
        font = paragraph.add_run(text).font
        if place:
            setattr(font, place, True)
        run = title.add_run()
        run.text = text
        run.font._element.set("baseline", str(30_000 * height))
        cell.append(TextBlock(InlineFont(vertAlign=place), text))
    rows = [["Item", "Debit", "Credit"], ["Salary", None, 2400], [cell, None, "=IF(C4>0,C4,0)"]]
    for row in [["Budget"], [], *rows]:
        book.active.append(row)
    letter.save("numbers.docx")
    talk.save("numbers.pptx")
    book.save("numbers.xlsx")


for make in [word, excel, powerpoint, pdf, numbers]:
    make()
