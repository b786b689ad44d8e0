//! Finds the pages that a question asks for, in the languages that most people write.

use std::ops::RangeInclusive;

/// Whole words, because "pagar" and "строка" begin like two of them.
const BEFORE: &str = "p pp pg s page pages página páginas pág pagina pagine paginas pag seite \
                      seiten strona strony stronę stronie strana stranu straně страница страницы \
                      страницу странице стр сторінка сторінку сторінці sida sidan sivu sayfa \
                      halaman trang σελίδα صفحة الصفحة صفحه עמוד पृष्ठ पेज";
/// These follow their number, in scripts without spaces.
const AFTER: [&str; 6] = ["页", "頁", "ページ", "쪽", "페이지", "th page"];
const THAI: &str = "หน้า";
const FILLERS: [&str; 6] = ["number", "no", "nr", "nummer", "numéro", "número"];
const RANGES: [&str; 10] = [
    "-", "–", "~", "to", "through", "bis", "à", "到", "至", "から",
];
const LISTS: [&str; 10] = [",", "and", ", and", "&", "und", "et", "y", "и", "、", "和"];

fn ends_with_page(text: &str) -> bool {
    // An apostrophe keeps "it's 5" from ending in the German "S.".
    let words = text.rsplit(|it: char| it.is_whitespace() || ".:#(\"“„«¿".contains(it));
    let last = words
        .into_iter()
        .find(|it| !it.is_empty() && !FILLERS.contains(it));
    last.is_some_and(|word| word.ends_with(THAI) || BEFORE.split(' ').any(|it| it == word))
}

fn begins_with_page(text: &str) -> bool {
    let text = ["st", "nd", "rd"]
        .iter()
        .find_map(|it| text.strip_prefix(it))
        .map_or_else(|| text.to_owned(), |it| format!("th{it}"));
    AFTER.iter().any(|it| text.trim_start().starts_with(it))
}

/// As in "page 31", "pp. 3-5 and 9" or "第31页". The text is in lower case.
pub(crate) fn pages_in(text: &str) -> Vec<RangeInclusive<u32>> {
    let text = Vec::from_iter(text.chars().map(|it| match u32::from(it) {
        code @ (0x660..=0x669 | 0x6f0..=0x6f9 | 0xff10..=0xff19) => {
            char::from(b'0' + (code % 16) as u8)
        }
        _ => it,
    }));
    let parts = text.chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
    let parts = Vec::from_iter(parts.map(String::from_iter));
    let (mut all, mut list, mut is_meant) = (Vec::new(), Vec::<RangeInclusive<u32>>::new(), false);
    for (at, part) in parts.iter().enumerate() {
        let Ok(number) = part.parse::<u32>() else {
            continue;
        };
        let before = at.checked_sub(1).map_or("", |at| parts[at].trim());
        let is_range = RANGES.contains(&before);
        if !is_range && !LISTS.contains(&before) {
            (list, is_meant) = (Vec::new(), ends_with_page(before));
        }
        let first = list
            .last()
            .filter(|_| is_range)
            .map_or(number, |it| *it.start());
        list.push(first.max(1)..=number);
        if is_meant {
            all.extend(list.last().cloned());
        } else if parts.get(at + 1).is_some_and(|it| begins_with_page(it)) {
            all.append(&mut list);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_the_numbers_of_pages_count() {
        for (text, expected) in [
            ("see (page no. 31) of 40", &[31][..]),
            ("pages 3 through 5, and 9 in 20 words", &[3, 4, 5, 9]),
            ("the 31st page", &[31]),
            ("第3-4页", &[3, 4]),
            ("แปลหน้า 31", &[31]),
            ("¿tengo que pagar 30? строка 5. it's 5 pages, side 2", &[]),
        ] {
            let found =
                std::collections::BTreeSet::from_iter(super::pages_in(text).into_iter().flatten());
            assert_eq!(Vec::from_iter(found), expected, "{text}");
        }
    }
}
