//! The generated tables in the book's pages. Each follows a line `<!-- evidence: KIND -->`.

use super::{Kind, Results};
use clap::ValueEnum;
use std::fs;
use std::path::{Path, PathBuf};

const MARKER: &str = "<!-- evidence:";

pub(super) struct Page {
    pub(super) path: PathBuf,
    pub(super) text: String,
}

/// A row of a generated table.
struct Line<'a> {
    kind: Kind,
    titles: Vec<&'a str>,
    cells: Vec<&'a str>,
}

/// Reads the pages that have a generated table.
pub(super) fn read(book: &Path) -> Result<Vec<Page>, String> {
    let failed = |path: &Path, e: std::io::Error| format!("{}: {e}", path.display());
    let (folder, mut pages) = (book.join("src"), Vec::new());
    for entry in fs::read_dir(&folder).map_err(|e| failed(&folder, e))? {
        let path = entry.map_err(|e| failed(&folder, e))?.path();
        if path.extension().is_some_and(|extension| extension == "md") {
            let text = fs::read_to_string(&path).map_err(|e| failed(&path, e))?;
            if let Some(line) =
                text.lines().find(|line| line.starts_with(MARKER) && kind(line).is_none())
            {
                return Err(format!("{}: `{line}` names no kind of table", path.display()));
            }
            pages.extend(
                text.lines().any(|line| kind(line).is_some()).then_some(Page { path, text }),
            );
        }
    }
    for page in &pages {
        let is_ragged = |row: &Line<'_>| row.cells.len() != row.titles.len();
        if let Some((line, _)) = page.lines().find(|(_, row)| row.as_ref().is_some_and(is_ragged)) {
            return Err(format!(
                "{}: a row needs one cell for each column, and no `|` in a cell: {line}",
                page.path.display()
            ));
        }
    }
    pages.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(pages)
}

fn kind(line: &str) -> Option<Kind> {
    Kind::from_str(line.strip_prefix(MARKER)?.trim().strip_suffix("-->")?.trim(), true).ok()
}

/// The text in backticks, or else all of it.
fn name(cell: &str) -> &str {
    cell.split('`').nth(1).unwrap_or(cell)
}

impl Page {
    /// Each line with its ending, and its content if it is a row of a generated table.
    fn lines(&self) -> impl Iterator<Item = (&str, Option<Line<'_>>)> {
        let (mut table, mut titles) = (None, None::<Vec<&str>>);
        self.text.split_inclusive('\n').map(move |line| {
            let inside = line.trim().strip_circumfix('|', '|');
            let cells: Option<Vec<_>> =
                inside.map(|inside| inside.split('|').map(str::trim).collect());
            match (table, cells, &titles) {
                (Some(_), Some(cells), None) => titles = Some(cells),
                (Some(kind), Some(cells), Some(titles))
                    if !cells[0].trim_start_matches(':').starts_with('-') =>
                {
                    return (line, Some(Line { kind, titles: titles.clone(), cells }));
                }
                (_, None, _) if titles.is_some() || !line.trim().is_empty() => {
                    (table, titles) = (kind(line), None)
                }
                _ => {}
            }
            (line, None)
        })
    }

    /// Returns the kind and name of each row.
    pub(super) fn rows(&self) -> impl Iterator<Item = (Kind, String)> {
        self.lines().filter_map(|(_, row)| row).map(|row| (row.kind, name(row.cells[0]).to_owned()))
    }

    /// Returns the page with these results in its tables. Other columns stay as they are.
    pub(super) fn with(&self, results: &Results) -> String {
        let fill = |Line { kind, titles, cells }: Line<'_>| {
            let row = results.get(&kind)?.get(name(cells[0]))?;
            let cell = |(title, cell): (&&str, &&str)| {
                row.get(name(title)).cloned().unwrap_or_else(|| (*cell).to_owned())
            };
            Some(format!(
                "| {} |",
                titles.iter().zip(&cells).map(cell).collect::<Vec<_>>().join(" | ")
            ))
        };
        let line = |(text, row): (&str, Option<Line<'_>>)| match row.and_then(fill) {
            Some(row) => row + &text[text.trim_end().len()..],
            None => text.to_owned(),
        };
        self.lines().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_result_columns_of_marked_tables_change() {
        let table = "| model | why | states |\r\n|---|---|---|\r\n| [`A`](a.md) | so | 1 |\r\n";
        let page = Page {
            path: PathBuf::new(),
            text: format!("{MARKER} tla -->\r\n\r\n{table}\r\n{table}"),
        };
        assert_eq!(page.rows().collect::<Vec<_>>(), [(Kind::Tla, "A".to_owned())]);
        let results = serde_json::from_str(r#"{"tla": {"A": {"states": "2", "steps": "9"}}}"#)
            .expect("results");
        assert_eq!(page.with(&results), page.text.replacen("| 1 |", "| 2 |", 1));
    }
}
