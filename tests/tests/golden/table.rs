//! The known differences: the table in `tests/data/golden/differences.md`. Each row names a
//! recorded step and, in code spans, the parts of the response that differ. `*` matches any text.

use crate::difference::Difference;

/// A row of the known-differences table: a step ID pattern and the response locations that are
/// expected to differ.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Row {
    step: String,
    locations: Vec<String>,
}

/// The table of known differences, with a record of the entries that occurred in this run.
#[derive(Debug, Default)]
pub(crate) struct KnownDifferences {
    rows: Vec<Row>,
    occurred: Vec<(usize, usize)>,
}

impl KnownDifferences {
    /// Parses the table in `tests/data/golden/differences.md`. Errors include the line number.
    pub(crate) fn parse(document: &str) -> Result<Self, String> {
        let mut rows = Vec::new();
        let mut in_table = false;
        for (number, line) in document.lines().enumerate() {
            let line = line.trim();
            let Some(inner) = line.strip_prefix('|').and_then(|rest| rest.strip_suffix('|')) else {
                in_table = false;
                continue;
            };
            let cells: Vec<&str> = inner.split('|').map(str::trim).collect();
            if cells[0] == "step" {
                in_table = true;
            } else if in_table && !cells[0].starts_with("---") {
                rows.push(parse_row(&cells).ok_or_else(|| {
                    format!("differences, line {}: expected | `step` | description with `locations` | class | test |", number + 1)
                })?);
            }
        }
        Ok(Self { rows, occurred: Vec::new() })
    }

    /// Filters the `differences` of `step` to those not listed in the table.
    pub(crate) fn unlisted<'a>(
        &self,
        step: &str,
        differences: &'a [Difference],
    ) -> Vec<&'a Difference> {
        differences
            .iter()
            .filter(|difference| self.find_covering_entries(step, difference).next().is_none())
            .collect()
    }

    /// Marks the table entries that match the `differences` of `step` as having occurred.
    pub(crate) fn mark_occurred(&mut self, step: &str, differences: &[Difference]) {
        let hits: Vec<_> = differences
            .iter()
            .flat_map(|difference| self.find_covering_entries(step, difference))
            .collect();
        self.occurred.extend(hits);
    }

    /// Describes each listed difference that did not occur.
    pub(crate) fn stale_entries(&self) -> Vec<String> {
        let mut stale = Vec::new();
        for (number, row) in self.rows.iter().enumerate() {
            for (index, location) in row.locations.iter().enumerate() {
                if !self.occurred.contains(&(number, index)) {
                    stale.push(format!(
                        "{}: {location} is listed in tests/data/golden/differences.md and does not differ",
                        row.step
                    ));
                }
            }
        }
        stale
    }

    fn find_covering_entries<'a>(
        &'a self,
        step: &'a str,
        difference: &'a Difference,
    ) -> impl Iterator<Item = (usize, usize)> + 'a {
        let rows =
            self.rows.iter().enumerate().filter(move |(_, row)| glob_matches(&row.step, step));
        rows.flat_map(move |(number, row)| {
            let locations = row.locations.iter().enumerate();
            locations
                .filter(|(_, location)| location_covers(location, &difference.location))
                .map(move |(index, _)| (number, index))
        })
    }
}

fn parse_row(cells: &[&str]) -> Option<Row> {
    let [step, description, _class, _test] = cells else { return None };
    let step = step.strip_prefix('`')?.strip_suffix('`')?.to_owned();
    let locations: Vec<String> =
        description.split('`').skip(1).step_by(2).map(str::to_owned).collect();
    (!locations.is_empty()).then_some(Row { step, locations })
}

/// Returns `true` if `found` matches the glob pattern `location` or is nested under a location that
/// does.
fn location_covers(location: &str, found: &str) -> bool {
    glob_matches(location, found)
        || [".", "[", " "]
            .iter()
            .any(|separator| glob_matches(&format!("{location}{separator}*"), found))
}

/// Returns `true` if `text` matches `pattern`, where `*` matches any text.
fn glob_matches(pattern: &str, text: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == text,
        Some((head, tail)) => text.strip_prefix(head).is_some_and(|rest| {
            let ends = rest.char_indices().map(|(offset, _)| offset).chain([rest.len()]);
            ends.into_iter().any(|offset| glob_matches(tail, &rest[offset..]))
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DOCUMENT: &str = "# x\n\n| subject | here | class | test |\n| --- | --- | --- | --- |\n| a | b | better | `t` |\n\n\
        | step | what differs | class | test |\n| --- | --- | --- | --- |\n\
        | `05 beta GET /v1/a` | refused: `status`, `body` | better | `t` |\n| `* $ consul version` | a line more: `stdout` | better | `t` |\n";

    fn differences_at(locations: &[&str]) -> Vec<Difference> {
        locations.iter().map(|location| Difference::changed(location, "x", "y")).collect()
    }

    #[test]
    fn filters_out_listed_differences() {
        let table = KnownDifferences::parse(DOCUMENT).unwrap();
        let found = differences_at(&["status", "body.A[0]", "header x"]);
        assert_eq!(table.unlisted("05 beta GET /v1/a", &found), [&found[2]]);
        assert_eq!(table.unlisted("05 beta GET /v1/ab", &found).len(), 3);
        assert_eq!(
            table.unlisted("01 alpha $ consul version", &differences_at(&["stdout line 3"])),
            [&found[0]; 0]
        );
    }

    #[test]
    fn reports_listed_difference_that_did_not_occur() {
        let mut table = KnownDifferences::parse(DOCUMENT).unwrap();
        table.mark_occurred("05 beta GET /v1/a", &differences_at(&["status"]));
        let locations: Vec<String> = table
            .stale_entries()
            .iter()
            .map(|line| line.split(" is listed").next().unwrap().into())
            .collect();
        assert_eq!(locations, ["05 beta GET /v1/a: body", "* $ consul version: stdout"]);
    }

    #[test]
    fn rejects_row_without_location() {
        let error = KnownDifferences::parse(
            "| step | what | class | test |\n| --- | --- | --- | --- |\n| `a` | words | better | `t` |\n",
        );
        assert!(error.unwrap_err().starts_with("differences, line 3"));
    }
}
