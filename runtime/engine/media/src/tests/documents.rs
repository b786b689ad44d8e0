//! Documents give all their text, and name only what they have lost.

use super::sample;
use crate::{Document, read_document};
use encoding_rs::{EUC_KR, GBK, KOI8_R, SHIFT_JIS, WINDOWS_1250, WINDOWS_1251, WINDOWS_1253};
use lopdf::{Object, Stream, dictionary};

fn read(bytes: &[u8]) -> Document {
    read_document(bytes, 1 << 20).unwrap()
}

/// A PDF with a page for each text, in a font that is not embedded and has this encoding.
fn pdf(pages: &[(&str, &[u8])]) -> Vec<u8> {
    let mut pdf = lopdf::Document::with_version("1.5");
    let tree = pdf.new_object_id();
    let mut kids = Vec::new();
    for (encoding, text) in pages {
        let glyphs = dictionary! { "Type" => "Font", "Subtype" => "CIDFontType0" };
        let glyphs = vec![Object::from(pdf.add_object(glyphs))];
        let font = pdf.add_object(dictionary! {
            "Type" => "Font", "Subtype" => "Type0", "BaseFont" => "Mincho",
            "Encoding" => *encoding, "DescendantFonts" => glyphs,
        });
        let latin = pdf.add_object(dictionary! {
            "Type" => "Font", "Subtype" => "Type1", "BaseFont" => "Helvetica",
        });
        let hex: String = text
            .iter()
            .map(|it| format!("{it:02x}"))
            .collect::<Vec<_>>()
            .concat();
        let shown =
            format!("BT /L 12 Tf 72 700 Td (Rent is due) Tj /F 12 Tf 0 -40 Td <{hex}> Tj ET");
        let content = pdf.add_object(Stream::new(dictionary! {}, shown.into_bytes()));
        kids.push(Object::from(pdf.add_object(dictionary! {
            "Type" => "Page", "Parent" => tree, "Contents" => content,
            "MediaBox" => [0, 0, 595, 842].map(Object::from).to_vec(),
            "Resources" => dictionary! { "Font" => dictionary! { "F" => font, "L" => latin } },
        })));
    }
    let pages = dictionary! { "Type" => "Pages", "Count" => kids.len() as i64, "Kids" => kids };
    pdf.objects.insert(tree, pages.into());
    let root = pdf.add_object(dictionary! { "Type" => "Catalog", "Pages" => tree });
    pdf.trailer.set("Root", root);
    let mut file = Vec::new();
    pdf.save_to(&mut file).unwrap();
    file
}

#[test]
fn standard_fonts_that_are_not_embedded_are_read() {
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
fn text_that_cannot_be_read_is_reported_with_its_page() {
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
fn headers_footers_and_comments_are_read_once() {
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
fn an_old_workbook_names_what_is_not_read() {
    let document = read(&sample("more/margins.xls"));
    assert!(document.text.contains("Rent is due"), "{document:?}");
    assert_eq!(
        document.left_out,
        ["1 comment", "the headers and footers of printed pages"]
    );
}

#[test]
fn the_encoding_of_a_text_is_detected() {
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
        let unmarked: Vec<u8> = russian.encode_utf16().flat_map(order).collect();
        assert_eq!(read(&unmarked).text, russian);
    }
    let cut = read(&russian.as_bytes()[..russian.len() - 2]);
    assert!(cut.text.starts_with("Имя;Город"), "{cut:?}");
    assert_eq!(cut.left_out, ["1 damaged character"]);
}
