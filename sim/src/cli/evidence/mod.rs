//! `evidence`: measures the results in the book's tables again, and writes them into its pages.
//!
//! A page decides which rows a table has. `book/evidence.json` has the last measured result of each
//! row, and a test compares the pages with it.

mod measure;
mod pages;

use super::{ENVIRONMENT, Exit, fail, passed};
use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

const RESULTS: &str = "evidence.json";

/// What a table's rows are about.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
enum Kind {
    /// The records that each scenario loses in each guard mode.
    Scenarios,
    /// The records that each of the four losses loses with each cause.
    Causes,
    /// The states of the exhaustive searches.
    Explore,
    /// The states of the TLA+ models.
    Tla,
    /// The checkers that detect mutants.
    Mutants,
}

/// The cells of a row, by their column's title.
type Row = BTreeMap<String, String>;
/// The rows of each kind, by the name in their first cell.
type Results = BTreeMap<Kind, BTreeMap<String, Row>>;

/// Regenerate the tables of the book that are not timings.
#[derive(Args)]
pub(crate) struct Evidence {
    /// Measure only these tables.
    #[arg(value_enum)]
    tables: Vec<Kind>,
    /// Leave out the large searches and the mutants, so that the command takes minutes.
    #[arg(long)]
    quick: bool,
    /// Change no file, and exit 1 if a result differs from the book.
    #[arg(long)]
    check: bool,
    /// Path of `tla2tools.jar`, which the TLA+ models need.
    #[arg(long, env = "TLA2TOOLS_JAR", value_name = "FILE")]
    jar: Option<PathBuf>,
}

impl Evidence {
    pub(crate) fn execute(self) -> Exit {
        passed(self.run().map_err(|why| fail(ENVIRONMENT, why))?)
    }

    /// Returns false if a check failed.
    fn run(&self) -> Result<bool, String> {
        let here = std::env::current_dir().map_err(|e| format!("the current directory: {e}"))?;
        let book = here
            .ancestors()
            .map(|folder| folder.join("book"))
            .find(|book| book.join(RESULTS).exists());
        let book =
            book.ok_or("cannot find book/evidence.json; run this command in a Holdfast checkout")?;
        let (mut results, pages) = (read_results(&book)?, pages::read(&book)?);
        let mut rows: Vec<_> = pages.iter().flat_map(pages::Page::rows).collect();
        results
            .iter_mut()
            .for_each(|(kind, of)| of.retain(|name, _| rows.contains(&(*kind, name.clone()))));
        rows.sort_by_key(|(kind, _)| *kind);
        let all = rows.len();
        rows.retain(|(kind, name)| {
            let known = results.get(kind).and_then(|of| of.get(name));
            (self.tables.is_empty() || self.tables.contains(kind))
                && (!self.quick || measure::is_quick(*kind, known))
        });
        if rows.is_empty() {
            return Err("--quick leaves out every row of these tables; remove it".to_owned());
        }
        if rows.iter().any(|(kind, _)| *kind == Kind::Tla) {
            super::tla::find_jar(self.jar.as_deref()).map_err(|why| {
                format!("{why}, or name the other tables, as in `evidence scenarios explore`")
            })?;
        }
        let (mut changed, mut failed) = (0, 0);
        let measured = rows.chunk_by(|a, b| a.0 == b.0).try_for_each(|rows| {
            let (kind, names) =
                (rows[0].0, rows.iter().map(|(_, name)| name.as_str()).collect::<Vec<_>>());
            measure::rows(kind, &names, self.jar.as_deref(), &mut |name, row| match row {
                Ok(row) => {
                    let cells: Vec<_> =
                        row.iter().map(|(column, cell)| format!("{column}: {cell}")).collect();
                    let is_same =
                        results.entry(kind).or_default().insert(name.to_owned(), row.clone())
                            == Some(row);
                    changed += usize::from(!is_same);
                    println!(
                        "{:<8} {name}  {}",
                        if is_same { "same" } else { "CHANGED" },
                        cells.join(", ")
                    );
                }
                Err(why) => {
                    failed += 1;
                    println!("FAILED   {name}  {why}");
                }
            })
        });
        // The results so far are kept after an error. The pages may have been edited meanwhile.
        let outdated = self.write(&book, &pages::read(&book)?, &results)?;
        measured?;
        println!("{} of {all} rows measured: {changed} changed, {failed} failed", rows.len());
        Ok(failed == 0 && !(self.check && (changed > 0 || outdated)))
    }

    /// Writes the results and the pages, unless this is a check. Returns true if a page differed.
    fn write(&self, book: &Path, pages: &[pages::Page], results: &Results) -> Result<bool, String> {
        let write = |path: &Path, text: &str| match self.check {
            true => Ok(()),
            false => fs::write(path, text).map_err(|e| format!("{}: {e}", path.display())),
        };
        let json = serde_json::to_string_pretty(results).map_err(|e| e.to_string())?;
        write(&book.join(RESULTS), &(json + "\n"))?;
        let mut outdated = false;
        for page in pages {
            let text = page.with(results);
            if text != page.text {
                outdated = true;
                println!(
                    "{} {}",
                    page.path.display(),
                    if self.check { "differs from the results" } else { "is updated" }
                );
                write(&page.path, &text)?;
            }
        }
        Ok(outdated)
    }
}

fn read_results(book: &Path) -> Result<Results, String> {
    let path = book.join(RESULTS);
    let text = fs::read_to_string(&path).map_err(|e| format!("{}: {e}", path.display()))?;
    serde_json::from_str(&text).map_err(|e| format!("{}: {e}; restore it with git", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_show_the_measured_results() {
        let book = Path::new(env!("CARGO_MANIFEST_DIR")).join("../book");
        let (results, pages) =
            (read_results(&book).expect("results"), pages::read(&book).expect("pages"));
        let remedy = "run `holdfast-sim evidence`";
        for page in &pages {
            assert!(page.with(&results) == page.text, "{} differs; {remedy}", page.path.display());
        }
        let mut shown: Vec<_> = pages.iter().flat_map(pages::Page::rows).collect();
        shown.sort();
        let measured =
            results.iter().flat_map(|(kind, of)| of.keys().map(|name| (*kind, name.clone())));
        assert_eq!(shown, measured.collect::<Vec<_>>(), "{remedy}");
        assert_eq!(results.len(), Kind::value_variants().len(), "every kind has a table");
    }
}
