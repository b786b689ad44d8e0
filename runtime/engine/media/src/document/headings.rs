//! Finds the header row of tables where anydoc found none, such as below a sheet's title.

/// How many rows to search, allowing for titles, dates and blank rows above the header.
const TITLE_ROWS_MAX: usize = 12;

/// A row's non-empty cells. anydoc escapes pipes inside cells.
fn filled(row: &str) -> Vec<&str> {
    let cells = row.trim_start_matches('|').split(" |").map(str::trim);
    cells.filter(|it| !it.is_empty()).collect()
}

pub(super) fn is_year(text: &str) -> bool {
    text.parse().is_ok_and(|it: u16| (1900..2200).contains(&it))
}

/// Whether a cell looks like a heading: a word, year or date.
fn is_label(cell: &str) -> bool {
    let is_date = ['-', '/', '.']
        .iter()
        .any(|it| cell.matches(*it).count() == 2)
        && !cell.contains(',');
    cell.contains(char::is_alphabetic) || is_year(cell) || is_date
}

/// The index of the header row. Preamble rows, such as an account holder and number, are narrower
/// or separated by a blank row.
fn place(rows: &[Vec<&str>]) -> Option<usize> {
    let has_values = |row: &Vec<&str>| row.len() > 2 && !row.iter().all(|it| is_label(it));
    let above = &rows[..rows.iter().position(has_values).unwrap_or(rows.len())];
    let widest = rows.iter().map(Vec::len).max()?;
    let is_candidate = |at: &usize| {
        let row = &above[*at];
        row.len() > 1 && 2 * row.len() > widest && row.iter().all(|it| is_label(it))
    };
    let rank = |at: &usize| (*at > 0 && above[at - 1].is_empty(), above[*at].len());
    (0..above.len()).rev().filter(is_candidate).max_by_key(rank)
}

/// Promotes each table's header row, turning the rows above it into paragraphs.
pub(super) fn find(markdown: &str) -> String {
    let mut all = String::with_capacity(markdown.len());
    let lines = Vec::from_iter(markdown.split_inclusive('\n'));
    for block in lines.chunk_by(|a, b| a.starts_with('|') == b.starts_with('|')) {
        let [empty, delimiter, rows @ ..] = block else {
            all.extend(block.iter().copied());
            continue;
        };
        let cells = Vec::from_iter(rows.iter().take(TITLE_ROWS_MAX).map(|it| filled(it)));
        let is_bare = delimiter.starts_with("| --- |") && filled(empty).is_empty();
        match place(&cells).filter(|at| is_bare && at + 1 < rows.len()) {
            Some(at) => {
                let titles = cells[..at].iter().filter(|it| !it.is_empty());
                all.extend(titles.map(|it| it.join(" ") + "\n\n"));
                all.extend(
                    [&rows[at], delimiter]
                        .into_iter()
                        .chain(&rows[at + 1..])
                        .copied(),
                );
            }
            None => all.extend(block.iter().copied()),
        }
    }
    all
}

#[cfg(test)]
mod tests {
    #[test]
    fn finds_header_row_below_preamble() {
        let place = |rows: &[&str]| {
            super::place(&Vec::from_iter(
                rows.iter().map(|it| it.split_whitespace().collect()),
            ))
        };
        assert_eq!(
            place(&["Company ACME", "Name Debit Credit", "Anna 1 2"]),
            Some(1)
        );
        assert_eq!(
            place(&["Holder Jane Bank Big", "", "Name Debit Credit", "Anna 1 2"]),
            Some(2)
        );
        assert_eq!(
            place(&["Sales", "Item 2024-01-31 2024-02-29", "Tea 1 2"]),
            Some(1)
        );
        assert_eq!(place(&["Rent 800", "Water 20"]), None);
    }
}
