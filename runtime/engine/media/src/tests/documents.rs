//! Tests that text extraction is complete and that omissions are reported accurately.

use super::pdfs::pdf_of;
use super::sample;
use crate::{Document, read_document};
use encoding_rs::{EUC_KR, GBK, KOI8_R, SHIFT_JIS, WINDOWS_1250, WINDOWS_1251, WINDOWS_1253};

fn read(bytes: &[u8]) -> Document {
    read_document(bytes, 1 << 20).unwrap()
}

/// Builds a PDF with one page per text, in a non-embedded font with the given encoding.
fn pdf(pages: &[(&str, &[u8])]) -> Vec<u8> {
    let page = |(encoding, text): &(&str, &[u8])| {
        let hex = Vec::from_iter(text.iter().map(|it| format!("{it:02x}"))).concat();
        let font = format!(
            "/C << /Type /Font /Subtype /Type0 /BaseFont /Mincho /Encoding /{encoding} \
             /DescendantFonts [<< /Type /Font /Subtype /CIDFontType0 /FontDescriptor << >> >>] >>"
        );
        let shown =
            format!("BT /F 12 Tf 72 700 Td (Rent is due) Tj /C 12 Tf 0 -40 Td <{hex}> Tj ET");
        (font, shown)
    };
    pdf_of(&Vec::from_iter(pages.iter().map(page)))
}

#[test]
fn reads_non_embedded_standard_fonts() {
    let document = read(&sample("more/standard-fonts.pdf"));
    for text in [
        "Rent is due",
        "房租已到期",
        "家賃の支払い",
        "집세 납부",
        "Page 1: Too high",
    ] {
        assert!(document.text.contains(text), "{text}: {document:?}");
    }
    assert_eq!(document.left_out, [""; 0]);
    for (name, encoding, text) in [
        ("90ms-RKSJ-H", SHIFT_JIS, "家賃の支払い 4711"),
        ("GBK-EUC-H", GBK, "房租已到期"),
    ] {
        let document = read(&pdf(&[(name, &encoding.encode(text).0)]));
        assert!(document.text.contains(text), "{document:?}");
    }
}

#[test]
fn reports_unreadable_text_with_page_number() {
    let (known, glyphs) = (
        ("UniGB-UCS2-H", &b"\x62\x3f"[..]),
        &b"\x03\x21\x04\x87\x09\x12"[..],
    );
    for unknown in ["CNS-EUC-H", "Identity-H"] {
        let document = read(&pdf(&[known, (unknown, glyphs), known]));
        assert_eq!(
            document.left_out,
            ["unreadable text on page 2"],
            "{document:?}"
        );
        assert!(document.text.contains("Rent is due"), "{document:?}");
    }
}

#[test]
fn extracts_headers_footers_and_comments_once() {
    let all = ["Rent is due", "Invoice 4711", "Account 99", "Too high"];
    let slide = ["Rent is due", "Account 99"];
    let texts = "docx odt doc rtf xlsx ods"
        .split(' ')
        .map(|kind| (kind, &all[..]));
    for (kind, texts) in texts.chain([("pptx", &slide[..]), ("odp", &slide[..])]) {
        let document = read(&sample(&format!("more/margins.{kind}")));
        for text in texts {
            assert_eq!(
                document.text.matches(text).count(),
                1,
                "{kind}: {document:?}"
            );
        }
        assert_eq!(document.left_out, [""; 0], "{kind}");
    }
}

#[test]
fn reports_content_skipped_in_xls() {
    let document = read(&sample("more/margins.xls"));
    assert!(document.text.contains("Rent is due"), "{document:?}");
    assert_eq!(
        document.left_out,
        ["1 comment", "the headers and footers of printed pages"]
    );
}

#[test]
fn detects_text_encoding() {
    let russian = "Имя;Город\nАнна;Москва\nБорис;Самара\n";
    for (encoding, text) in [
        (WINDOWS_1251, russian),
        (KOI8_R, russian),
        (
            WINDOWS_1250,
            "Imię;Miasto\nMałgorzata;Łódź\nStanisław;Gdańsk\n",
        ),
        (WINDOWS_1253, "Όνομα;Πόλη\nΕλένη;Αθήνα\nΓιώργος;Πάτρα\n"),
        (SHIFT_JIS, "名前,住所\n山田さん,東京都の北\n"),
        (GBK, "姓名,城市\n张伟,北京\n王芳,上海\n"),
        (EUC_KR, "이름,도시\n김민수,서울\n"),
    ] {
        assert_eq!(read(&encoding.encode(text).0).text, text, "{encoding:?}");
    }
    for order in [u16::to_le_bytes, u16::to_be_bytes] {
        let marked = [0xfeff].into_iter().chain(russian.encode_utf16());
        assert_eq!(read(&Vec::from_iter(marked.flat_map(order))).text, russian);
    }
    let cut = read(&russian.as_bytes()[..russian.len() - 2]);
    assert!(cut.text.starts_with("Имя;Город"), "{cut:?}");
    assert_eq!(cut.left_out, ["1 damaged character"]);
}

#[test]
fn last_letter_is_no_cut_character_if_all_before_is_ascii() {
    assert_eq!(read(b"name\r\ncaf\xe9").text, "name\ncafé");
}

#[test]
fn nul_byte_corrupts_only_one_character() {
    let latin = b"Caf\xe9 rent is due on the first of May, and the water bill a week later.\n";
    for text in [
        &b"Rent is due on 1 May.\nPay it.\n"[..],
        b"a,b\n1,2\n",
        latin,
    ] {
        for at in 1..text.len() {
            let document = read(&[&text[..at], b"\0", &text[at..]].concat());
            assert_eq!(
                document.text.replace('\u{fffd}', ""),
                read(text).text,
                "{at}"
            );
            assert_eq!(document.left_out, ["1 damaged character"]);
        }
        assert_eq!(read(&[text, &[0; 512]].concat()), read(text));
        assert_eq!(read(&[text, &[0; 512], text].concat()).left_out.len(), 1);
    }
}

#[test]
fn decodes_email_and_lists_attachments() {
    let mail = "From: =?utf-8?Q?J=C3=BCrgen?= <j@example.org>\r\nSubject: Rent\r\n\
        Content-Type: multipart/mixed; boundary=b\r\n\r\n\
        --b\r\nContent-Transfer-Encoding: base64\r\n\r\nUGF5IDI0MDAuMDA=\r\n\
        --b\r\nContent-Type: text/html; charset=iso-8859-1\r\n\
        Content-Transfer-Encoding: quoted-printable\r\n\r\n\
        <table><tr><td>Gr=FC=DFe</td><td>1</td><td>10<sup>6</sup></td></tr></table>\r\n\
        --b\r\nContent-Type: application/pdf; name=bill.pdf\r\n\r\nx\r\n--b--\r\n";
    let document = read(mail.as_bytes());
    for text in [
        "From: Jürgen <j@",
        "Pay 2400.00",
        "Grüße | 1 | 10^(6)",
        "bill.pdf",
    ] {
        assert!(document.text.contains(text), "{text}: {document:?}");
    }
    assert_eq!(document.left_out, ["1 attached file"]);
    let both = read(
        format!("From j Mon May 1\r\n{mail}\r\n")
            .repeat(2)
            .as_bytes(),
    );
    assert_eq!(both.text.matches("Pay 2400.00").count(), 2, "{both:?}");
    let note = "From: Anna\nSubject: Rent\nAmount: 800\n\nPay it.";
    assert_eq!(read(note.as_bytes()).text, note);
}

#[test]
fn preserves_superscript_and_subscript_digits() {
    for kind in "docx odt rtf doc pptx odp xlsx ods".split(' ') {
        let document = read(&sample(&format!("more/numbers.{kind}")));
        assert!(document.text.contains("10⁶"), "{kind}: {document:?}");
        let is_named = document.left_out.iter().any(|it| it.contains("lowered"));
        assert_ne!(
            document.text.contains("101₂"),
            is_named,
            "{kind}: {document:?}"
        );
    }
}

#[test]
fn reads_titled_sheet_with_uncomputed_formulas() {
    let document = read(&sample("more/numbers.xlsx"));
    let table = "Budget\n\n| Item | Debit | Credit |\n| --- | --- | --- |\n| Salary |  | 2400 |";
    assert!(document.text.contains(table), "{document:?}");
    assert!(document.text.contains("| =IF(C4>0,C4,0) |"), "{document:?}");
    assert_eq!(document.left_out, ["1 formula result"]);
    assert_eq!(read(&sample("more/numbers.ods")).left_out, [""; 0]);
}

/// Reads a zipped sample after applying string replacements to each of its parts.
fn edited(name: &str, changes: &[(&str, &str)]) -> Document {
    use std::io::{Cursor, Write};
    let mut old = zip::ZipArchive::new(Cursor::new(sample(name))).unwrap();
    let mut new = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for at in 0..old.len() {
        let part = old.by_index(at).unwrap();
        new.start_file(part.name(), zip::write::SimpleFileOptions::DEFAULT)
            .unwrap();
        let text = std::io::read_to_string(part).unwrap_or_default();
        let text = changes
            .iter()
            .fold(text, |text, it| text.replace(it.0, it.1));
        new.write_all(text.as_bytes()).unwrap();
    }
    read(&new.finish().unwrap().into_inner())
}

#[test]
fn handles_word_symbols_and_footer_exponents() {
    let symbols = r#"3</w:t><w:sym w:font="Symbol" w:char="F0B4"/><w:t>4</w:t><w:noBreakHyphen/>
        <w:t>5</w:t><w:sym w:font="Symbol" w:char="F06D"/>
        <w:sym w:font="Wingdings" w:char="F0FC"/><w:t>"#;
    let power = r#"10</w:t></w:r><w:r><w:rPr><w:vertAlign w:val="superscript"/></w:rPr><w:t>6"#;
    let document = edited(
        "more/margins.docx",
        &[("Rent is due", symbols), ("Account 99", power)],
    );
    assert!(
        document.text.contains("3×4-5μ\u{fffd}") && document.text.contains("10⁶"),
        "{document:?}"
    );
    assert_eq!(document.left_out, ["1 symbol"]);
    assert_eq!(
        read(br"{\rtf1 2{\super n} 10{\super \u8722?3}}")
            .text
            .trim(),
        "2^(n) 10⁻³"
    );
}

#[test]
fn ignores_placeholder_zero_of_uncomputed_formula() {
    let zero = [
        ("</f><v />", "</f><v>0</v>"),
        ("</f><v></v>", "</f><v>0</v>"),
    ];
    assert_eq!(
        edited("more/numbers.xlsx", &zero).left_out,
        ["1 formula result"]
    );
    let computed = edited(
        "more/numbers.xlsx",
        &[zero[0], zero[1], ("fullCalcOnLoad", "other")],
    );
    assert!(computed.text.contains("| 0 |"), "{computed:?}");
}

/// Reads a Word file that claims billions of lists, after one more change to its header.
fn read_with_false_list_count(change: fn(&mut [u8])) -> Result<Document, String> {
    let mut file = sample("more/margins.doc");
    let start = memchr::memmem::find(&file, b"\xec\xa5").unwrap();
    let header = &mut file[start..];
    // Points `fcPlfLfo` at other bytes, which are then read as the count.
    header[0x2ea..][..4].copy_from_slice(&56_u32.to_le_bytes());
    change(header);
    read_document(&file, 1 << 20).map_err(String::from)
}

#[test]
fn refuses_a_word_file_that_claims_billions_of_lists() {
    // With the other `fWhichTblStm`, the library falls back to the table that exists.
    for change in [|_: &mut [u8]| (), |header: &mut [u8]| header[0x0b] ^= 2] {
        let error = read_with_false_list_count(change).unwrap_err();
        assert!(error.contains("damaged"), "{error}");
    }
}

#[test]
fn ignores_the_list_count_of_an_encrypted_word_file() {
    let error = read_with_false_list_count(|header| header[0x0b] |= 1).unwrap_err();
    assert!(error.contains("password"), "{error}");
}

#[test]
fn ignores_the_list_count_of_a_word_file_without_lists() {
    let document = read_with_false_list_count(|header| header[0x2e6..][..4].fill(0)).unwrap();
    assert_eq!(document.text, read(&sample("more/margins.doc")).text);
}
