//! The counts of each operation, and their comparison with the stored baseline.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use super::callgrind::Counts;

/// Growth that any row may show, in instructions: one more wake-up is much in a small row.
const MIN_ALLOWANCE: u64 = 2_000;

/// The work of one process for one operation.
#[derive(Debug, Default)]
pub(super) struct Row {
    pub(super) counts: Option<Counts>,
    /// Voluntary context switches.
    pub(super) sleeps: Option<f64>,
    /// Range of the samples' instructions, as a fraction of the lowest.
    pub(super) spread: Option<f64>,
}

impl Row {
    fn instructions(&self) -> Option<u64> {
        self.counts.map(|counts| counts[0].round() as u64)
    }
}

pub(super) type Rows = BTreeMap<String, Row>;

/// Returns the highest count that noise explains.
fn limit(row: &str, stored: u64) -> u64 {
    // The batches of a server behind a client agent depend on timing.
    let percent = if row.ends_with(": server") { 10 } else { 5 };
    stored + MIN_ALLOWANCE.max(stored * percent / 100)
}

pub(super) fn heading() -> String {
    let columns = ["instr", "atomics", "allocs", "syscalls", "sleeps", "spread", "change"];
    format_line("", columns.map(|column| Some(column.to_owned())))
}

fn format_line(name: &str, cells: [Option<String>; 7]) -> String {
    let cells = cells.map(|cell| format!("{:>10}", cell.unwrap_or_default())).concat();
    format!("{name:34}{}\n", cells.trim_end())
}

/// Instructions by case and row.
#[derive(Debug, Default)]
pub(super) struct Baseline(BTreeMap<String, BTreeMap<String, u64>>);

impl Baseline {
    /// Reads a missing file as an empty baseline, against which every row fails.
    pub(super) fn read(path: &Path) -> Result<Self, String> {
        match std::fs::read(path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
            Ok(cases) => Ok(Self(cases)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(format!("{}: {error}", path.display())),
        }
    }

    pub(super) fn write(&self, path: &Path) -> Result<(), String> {
        let text = format!("{:#}\n", serde_json::json!(self.0));
        std::fs::write(path, text).map_err(|e| format!("{}: {e}", path.display()))
    }

    pub(super) fn replace(&mut self, case: &str, rows: &Rows) {
        let counts = rows.iter().filter_map(|(name, it)| Some((name.clone(), it.instructions()?)));
        self.0.insert(case.to_owned(), counts.collect());
    }

    fn get(&self, case: &str, row: &str) -> Option<u64> {
        self.0.get(case)?.get(row).copied()
    }

    /// Describes each row that has grown too much, or that only one side has.
    pub(super) fn compare(&self, case: &str, rows: &Rows) -> Vec<String> {
        let mut failures = Vec::new();
        for (name, &stored) in self.0.get(case).into_iter().flatten() {
            let limit = limit(name, stored);
            match rows.get(name).and_then(Row::instructions) {
                None | Some(0) => failures.push(format!("\"{name}\" was not counted")),
                Some(count) if count > limit => failures.push(format!(
                    "\"{name}\" grew from {stored} to {count} instructions; the limit is {limit}"
                )),
                Some(_) => {}
            }
        }
        for (name, row) in rows {
            if row.counts.is_some() && self.get(case, name).is_none() {
                failures.push(format!("\"{name}\" has no baseline; store one with --update"));
            }
        }
        failures
    }

    pub(super) fn render(&self, case: &str, rows: &Rows) -> String {
        let number = |value: f64| format!("{value:.*}", if value < 100.0 { 2 } else { 0 });
        let line = |(name, row): (&String, &Row)| {
            let count = |column: usize| row.counts.map(|counts| number(counts[column]));
            let sleeps = row.sleeps.map(number);
            let spread = row.spread.map(|spread| format!("{:.1}%", spread * 100.0));
            let change = row.instructions().zip(self.get(case, name)).map(|(count, stored)| {
                format!("{:+.1}%", (count as f64 / stored as f64 - 1.0) * 100.0)
            });
            format_line(name, [count(0), count(1), count(2), count(3), sleeps, spread, change])
        };
        rows.iter().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::instructions::plan::CASES;

    fn rows(name: &str, instructions: f64) -> Rows {
        let counts = Some([instructions, 0.0, 0.0, 0.0]);
        [(name.to_owned(), Row { counts, ..Row::default() })].into()
    }

    #[test]
    fn fails_only_growth_beyond_the_noise() {
        for (name, stored, limit) in [
            ("put", 100_000.0, 105_000.0),
            ("put: server", 100_000.0, 110_000.0),
            ("request", 10_000.0, 12_000.0),
        ] {
            let mut baseline = Baseline::default();
            baseline.replace("kv", &rows(name, stored));
            let failures = |count| baseline.compare("kv", &rows(name, count)).len();
            assert_eq!([stored / 2.0, limit, limit + 1.0].map(failures), [0, 0, 1], "{name}");
        }
    }

    #[test]
    fn fails_rows_that_either_side_lacks() {
        let mut baseline = Baseline::default();
        assert_eq!(baseline.compare("kv", &rows("get", 9.0)).len(), 1);
        baseline.replace("kv", &rows("get", 9.0));
        baseline.replace("register", &rows("register", 9.0));
        for measured in [Rows::new(), rows("get", 0.0)] {
            assert_eq!(baseline.compare("kv", &measured), ["\"get\" was not counted"]);
        }
    }

    #[test]
    fn stored_baseline_has_exactly_the_known_cases() {
        let path = product_tests::project::path("bench/data/instructions-x86_64.json");
        let mut known = CASES.map(|(name, _)| name);
        known.sort_unstable();
        assert_eq!(Baseline::read(&path).unwrap().0.into_keys().collect::<Vec<_>>(), known);
    }
}
