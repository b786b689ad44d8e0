//! Tests with hand-built PDFs. `make documents` covers Chromium and LibreOffice output.

use crate::read_document;

/// Builds a PDF, without an xref table, from each page's fonts (besides `/F`) and content.
pub(super) fn pdf_of(pages: &[(String, String)]) -> Vec<u8> {
    let kids = Vec::from_iter((0..pages.len()).map(|at| format!("{} 0 R", 3 + 2 * at))).join(" ");
    let mut objects = vec![
        "<< /Type /Catalog /Pages 2 0 R >>".to_owned(),
        format!("<< /Type /Pages /Count {} /Kids [{kids}] >>", pages.len()),
    ];
    for (fonts, drawn) in pages {
        objects.push(format!(
            "<< /Type /Page /Parent 2 0 R /MediaBox [0 0 595 842] /Contents {} 0 R /Resources \
             << /Font << /F << /Type /Font /Subtype /Type1 /BaseFont /Courier >> {fonts} >> >> >>",
            objects.len() + 2
        ));
        objects.push(format!(
            "<< /Length {} >>\nstream\n{drawn}\nendstream",
            drawn.len()
        ));
    }
    let objects = (1..)
        .zip(objects)
        .map(|(id, it)| format!("{id} 0 obj\n{it}\nendobj\n"));
    let objects = Vec::from_iter(objects).concat();
    format!("%PDF-1.5\n{objects}trailer << /Root 1 0 R >>").into_bytes()
}

/// Draws text on a grid of 6-point characters and 12-point lines.
fn at(x: usize, line: usize, text: &str) -> String {
    format!("BT /F 10 Tf {x} {} Td ({text}) Tj ET\n", 800 - 12 * line)
}

fn read(pages: &[String]) -> String {
    let pages = Vec::from_iter(pages.iter().map(|it| (String::new(), it.clone())));
    let document = read_document(&pdf_of(&pages), 1 << 20).unwrap();
    assert_eq!(document.left_out, [""; 0]);
    document.text
}

#[test]
fn random_tables_keep_columns_across_pages() {
    for seed in 0..200_usize {
        let mut state = seed;
        let mut below = |end: usize| {
            state = (state * 1_103_515_245 + 12_345) % (1 << 31);
            (state >> 16) % end
        };
        let (is_ruled, is_by_column, alignment) = (below(2) == 0, below(3) == 0, below(3));
        let (columns, width) = (3 + below(3), if is_ruled { 46 } else { 60 } + below(40));
        let mut rows = vec![Vec::from_iter(
            (0..columns).map(|it| format!("Head{}", &"abcde"[it..=it])),
        )];
        for row in 0..4 + below(8) {
            let mut value = |column| match (column, below(2)) {
                (0, _) => format!("Row{row}"),
                (2.., 0) => String::new(),
                _ => format!("{}.00", 10 + below(9_000)),
            };
            rows.push((0..columns).map(&mut value).collect());
        }
        let page = |rows: &[Vec<String>]| {
            let mut cells =
                Vec::from_iter((0..rows.len() * columns).map(|it| (it / columns, it % columns)));
            cells.sort_by_key(|it| if is_by_column { it.1 } else { 0 });
            let draw = |(row, column): (usize, usize)| {
                let (text, left) = (&rows[row][column], 50 + column * width);
                let border = format!("{left} {} {width} 12 re S\n", 797 - 12 * row);
                let indent = (width - 4 - 6 * text.len()) * alignment / 2;
                at(left + 2 + indent, row, text) + if is_ruled { &border } else { "" }
            };
            cells.into_iter().map(draw).collect()
        };
        let (first, second) = rows.split_at(rows.len() - 2);
        let text = read(&[page(first), page(second)]);
        for row in &rows {
            let line = format!("| {} |\n", row.join(" | "));
            let count = if *row == rows[0] { 2 } else { 1 };
            assert_eq!(
                text.matches(&line).count(),
                count,
                "seed {seed}: {line}{text}"
            );
        }
    }
}

#[test]
fn keeps_standalone_number() {
    let page = at(50, 0, "Invoice number") + &at(50, 2, "4711");
    assert_eq!(read(&[page]), "Invoice number\n\n4711\n\n");
}

#[test]
fn reads_prose_columns_in_order() {
    let column =
        |x, name| (0..8).map(move |it| at(x, it, &format!("line {it} of the {name} column")));
    let text = read(&[column(50, "left").chain(column(300, "right")).collect()]);
    let joint = "line 7 of the left column\n\nline 0 of the right column\n";
    assert!(text.contains(joint) && !text.contains('|'), "{text}");
}

#[test]
fn wrapped_cell_stays_in_its_row() {
    let cells = [
        (50, 0, "Text"),
        (200, 0, "Sum"),
        (50, 2, "Rent for"),
        (50, 3, "May"),
        (200, 2, "800"),
    ];
    let text = read(&[cells.map(|it| at(it.0, it.1, it.2)).concat()]);
    assert!(text.contains("| Rent for May | 800 |"), "{text}");
}

#[test]
fn renders_exponent_as_superscript() {
    let page = "BT /F 10 Tf 50 800 Td (10) Tj /F 7 Tf 4 Ts (-6) Tj /F 10 Tf 0 Ts ( m) Tj ET";
    assert_eq!(read(&[page.to_owned()]).trim(), "10⁻⁶ m");
}

/// Draws monospaced lines, `pitch` lines apart.
fn typed(lines: &[&str], pitch: usize) -> String {
    let lines = lines
        .iter()
        .enumerate()
        .map(|(line, text)| at(50, line * pitch, text));
    lines.collect()
}

#[test]
fn keeps_columns_in_irregular_bank_statement() {
    let lines = [
        "Text      Debit     Balance",
        "Salary              2400.00",
        "Card payments of the last month",
        "Refund                30.00",
        "Shop      1212.00 100000.00",
    ];
    for pitch in [1, 5] {
        let text = read(&[typed(&lines, pitch)]);
        for row in [
            "| Salary |  | 2400.00 |",
            "| Refund |  | 30.00 |",
            "| 1212.00 | 100000.00 |",
        ] {
            assert!(text.contains(row), "{text}");
        }
    }
}

#[test]
fn unrelated_tables_do_not_share_headings_or_rows() {
    let years = typed(&["Item    2023    2024", "Tea     1.00    2.00"], 1);
    let bare = typed(&["Rice    3.00    4.00", "Salt    5.00    6.00"], 1);
    let first = typed(&["Name    Debit   Credit", "Anna    7.00    8.00"], 1);
    assert_eq!(read(&[first, years]).matches("Debit").count(), 1);
    assert_eq!(
        read(&[bare.clone(), bare.replace('3', "9")])
            .matches("3.00")
            .count(),
        1
    );
}

#[test]
fn amounts_keep_currency_and_row() {
    let cells = [
        (50, 0, "Net"),
        (50, 1, "VAT"),
        (200, 0, "100.00 EUR"),
        (200, 1, "19.00 EUR"),
    ];
    let text = read(&[cells.map(|it| at(it.0, it.1, it.2)).concat()]);
    assert!(text.contains("| VAT | 19.00 EUR |"), "{text}");
    let text = read(&[typed(
        &["Item        2024", "Tea     $     120", "Salt    $       7"],
        1,
    )]);
    assert!(
        text.contains("| Item | 2024 |") && text.contains("| Salt | $ 7 |"),
        "{text}"
    );
}

#[test]
fn exponent_must_touch_its_base() {
    let beside = "BT /F 16 Tf 50 800 Td (Total ) Tj /F 10 Tf 3 Ts (456) Tj ET";
    let same_size = "BT /F 10 Tf 50 700 Td 0 Ts (10) Tj 5 Ts (6) Tj 0 Ts ( m) Tj ET";
    assert_eq!(
        read(&[format!("{beside} {same_size}")]),
        "Total 456\n\n10⁶ m\n\n"
    );
}

#[test]
fn numbers_left_of_headings_skip_empty_column() {
    let lines = [
        "Text        Debit       Credit        Fee",
        "Rent  1.00                      2.00",
    ];
    let text = read(&[typed(&lines, 1)]);
    assert!(text.contains("| Rent | 1.00 |  | 2.00 |"), "{text}");
}

#[test]
fn column_that_is_empty_on_the_first_page_keeps_its_heading() {
    let first = [
        "Text    Debit         Credit",
        "Salary                       9.00",
    ];
    let second = ["Rent           1.00", "Shop           2.00          3.00"];
    let text = read(&[typed(&first, 1), typed(&second, 1)]);
    assert_eq!(text.matches("| Text | Debit | Credit |").count(), 2);
    assert!(text.contains("| Shop | 2.00 | 3.00 |"), "{text}");
}
