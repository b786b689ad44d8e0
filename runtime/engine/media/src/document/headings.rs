//! Gives headings to the tables for which anydoc has found none, as below a sheet's title.

/// Titles, dates and blank rows above the headings.
const TITLE_ROWS_MAX: usize = 12;

/// The cells of a row that are not empty. anydoc escapes a bar within a cell.
fn filled(row: &str) -> Vec<&str> {
    let cells = row.trim_start_matches('|').split(" |").map(str::trim);
    cells.filter(|it| !it.is_empty()).collect()
}

/// Headings are mostly words, or years.
fn are_headings(cells: &[&str]) -> bool {
    let is_year = |it: &str| it.parse().is_ok_and(|it: u16| (1900..2200).contains(&it));
    let is_label = |it: &&&str| it.contains(char::is_alphabetic) || is_year(it);
    2 * cells.iter().filter(is_label).count() > cells.len()
}

/// The rows above a table's headings become paragraphs.
pub(super) fn find(markdown: &str) -> String {
    let mut all = String::with_capacity(markdown.len());
    let lines = Vec::from_iter(markdown.split_inclusive('\n'));
    for block in lines.chunk_by(|a, b| a.starts_with('|') == b.starts_with('|')) {
        let [empty, delimiter, rows @ ..] = block else {
            all.extend(block.iter().copied());
            continue;
        };
        let cells = Vec::from_iter(rows.iter().take(TITLE_ROWS_MAX).map(|it| filled(it)));
        let widest = cells.iter().map(Vec::len).max().unwrap_or(0);
        let at = cells
            .iter()
            .position(|it| it.len() > 1 && 2 * it.len() > widest);
        let is_bare = delimiter.starts_with("| --- |") && filled(empty).is_empty();
        match at.filter(|at| is_bare && at + 1 < rows.len() && are_headings(&cells[*at])) {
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
