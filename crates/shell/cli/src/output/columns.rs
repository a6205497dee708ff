//! Column-aligned text tables.

use crate::output::terminal;

/// Formats rows as a table with two spaces between columns and no padding after the last column. A
/// header, if any, is passed as the first row.
pub(crate) fn table<R, C>(rows: impl IntoIterator<Item = R>) -> String
where
    R: IntoIterator<Item = C>,
    C: Into<String>,
{
    spaced_table(rows, 2)
}

/// Formats rows as [`table`] does, with `gap` spaces between columns.
pub(crate) fn spaced_table<R, C>(rows: impl IntoIterator<Item = R>, gap: usize) -> String
where
    R: IntoIterator<Item = C>,
    C: Into<String>,
{
    let rows: Vec<Vec<String>> = rows
        .into_iter()
        .map(|row| row.into_iter().map(|cell| terminal::escape_cell(cell.into().trim())).collect())
        .collect();
    let widths = column_widths(&rows);
    let lines: Vec<String> = rows.iter().map(|row| format_row(row, &widths, gap)).collect();
    lines.join("\n")
}

/// Formats name-value pairs, with values starting six columns after the longest name.
pub(crate) fn name_value_table<N, V>(rows: impl IntoIterator<Item = (N, V)>) -> String
where
    N: Into<String>,
    V: Into<String>,
{
    let rows: Vec<Vec<String>> =
        rows.into_iter().map(|(name, value)| escape_row(&[name.into(), value.into()])).collect();
    let widths = column_widths(&rows);
    let lines: Vec<String> = rows.iter().map(|row| format_row(row, &widths, 6)).collect();
    lines.join("\n")
}

/// Formats rows as a table with six spaces between columns. Each column is at least eight
/// characters wide, including that gap.
pub(crate) fn wide_table(rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let rows: Vec<Vec<String>> = rows.into_iter().map(|row| escape_row(&row)).collect();
    let widths: Vec<usize> = column_widths(&rows).into_iter().map(|width| width.max(2)).collect();
    let lines: Vec<String> = rows.iter().map(|row| format_row(row, &widths, 6)).collect();
    lines.join("\n")
}

fn escape_row(row: &[String]) -> Vec<String> {
    row.iter().map(|cell| terminal::escape_cell(cell)).collect()
}

fn column_widths(rows: &[Vec<String>]) -> Vec<usize> {
    let mut widths = vec![0; rows.iter().map(Vec::len).max().unwrap_or(0)];
    for row in rows {
        for (cell, width) in row.iter().zip(&mut widths) {
            *width = (*width).max(cell.chars().count());
        }
    }
    widths
}

fn format_row(row: &[String], widths: &[usize], gap: usize) -> String {
    let mut line = String::new();
    for (column, (cell, width)) in row.iter().zip(widths).enumerate() {
        line.push_str(cell);
        if column + 1 < row.len() {
            let padding = width - cell.chars().count() + gap;
            line.extend(std::iter::repeat_n(' ', padding));
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use super::{name_value_table, table};

    #[test]
    fn pads_all_columns_except_the_last() {
        let rows = [["Name", "State", "Meta"], ["x", "PENDING", ""], ["west", "ACTIVE", "a=b"]];
        assert_eq!(table(rows), "Name  State    Meta\nx     PENDING  \nwest  ACTIVE   a=b");
    }

    #[test]
    fn empty_first_cell_keeps_its_column() {
        assert_eq!(table([["ID", "Source"], ["", "web"]]), "ID  Source\n    web");
    }

    #[test]
    fn cells_are_trimmed_and_measured_in_characters() {
        assert_eq!(table([[" grün ", "a"], ["b", "c"]]), "grün  a\nb     c");
    }

    #[test]
    fn accepts_short_rows_and_empty_tables() {
        assert_eq!(table([vec!["a", "b"], vec!["long"], vec![]]), "a     b\nlong\n");
        assert_eq!(table(Vec::<Vec<String>>::new()), "");
    }

    #[test]
    fn tab_stops_start_six_columns_after_longest_name() {
        assert_eq!(
            name_value_table([("Flags", "0"), ("CreateIndex", "7")]),
            "Flags            0\nCreateIndex      7"
        );
    }
}
