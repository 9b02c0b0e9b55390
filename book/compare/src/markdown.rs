//! Markdown tables.

/// A table with this header. Cells are separated by ` | `, in the header and in each row. Empty if there are no rows.
pub(crate) fn table(header: &str, rows: impl IntoIterator<Item = String>) -> String {
    let body: String = rows.into_iter().map(|row| format!("| {row} |\n")).collect();
    if body.is_empty() {
        return body;
    }
    format!("| {header} |\n{}|\n{body}", "|---".repeat(header.split('|').count()))
}

/// The tables that are not empty, separated by blank lines.
pub(crate) fn join(tables: impl IntoIterator<Item = String>) -> String {
    tables.into_iter().filter(|table| !table.is_empty()).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_tables_are_omitted() {
        let text = join([table("x", []), table("a | b", ["1 | 2".to_owned()])]);
        assert_eq!(text, "| a | b |\n|---|---|\n| 1 | 2 |\n");
    }
}
