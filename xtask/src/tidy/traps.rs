//! Checks the tables of known pitfalls (traps). Every trap must have exactly one row, with a valid
//! class. Every test that a row names must exist and cite that row in a comment, such as
//! `peering/T-7` or `acl/A-7`.

use super::Finding;
use super::files::SourceFile;

/// A document with a table of known pitfalls (traps).
pub(super) struct Page {
    pub(super) path: &'static str,
    /// The prefix that tests use to cite an ID from this page, such as `peering` in `peering/T-7`.
    pub(super) name: &'static str,
    /// The expected number of rows for each ID letter, such as `T`. No two pages use the same
    /// letter.
    row_counts: &'static [(char, usize)],
}

const PAGES: [Page; 4] = [
    Page {
        path: "tests/inventory/peering.md",
        name: "peering",
        row_counts: &[('T', 45), ('I', 40)],
    },
    Page { path: "tests/inventory/acl.md", name: "acl", row_counts: &[('A', 60)] },
    Page { path: "tests/inventory/cluster.md", name: "cluster", row_counts: &[('C', 44)] },
    Page { path: "tests/inventory/mesh.md", name: "mesh", row_counts: &[('M', 27), ('E', 19)] },
];
const CLASSES: [&str; 4] = ["test", "later:", "by hand:", "out of scope:"];

/// A row in a table of known pitfalls (traps).
struct Row<'a> {
    location: String,
    id: &'a str,
    class: &'a str,
    tests: Vec<&'a str>,
}

pub(super) fn check(files: &[SourceFile]) -> Vec<Finding> {
    PAGES.iter().flat_map(|page| page.check(files)).collect()
}

impl Page {
    /// Returns the page whose trap IDs begin with `letter`.
    pub(super) fn for_letter(letter: char) -> Option<&'static Self> {
        PAGES.iter().find(|page| page.row_counts.iter().any(|(known, _)| *known == letter))
    }

    fn check(&self, files: &[SourceFile]) -> Vec<Finding> {
        let Some(document) = files.iter().find(|f| f.path == self.path) else {
            return vec![Finding::new(self.path, "is missing")];
        };
        let rows: Vec<Row<'_>> = parse_rows(self.path, &document.text).collect();
        let mut findings = Vec::new();
        for (letter, count) in self.row_counts {
            for id in (1..=*count).map(|number| format!("{letter}-{number}")) {
                let times = rows.iter().filter(|row| row.id == id).count();
                if times != 1 {
                    findings.push(Finding::new(self.path, format!("has {times} rows for {id}")));
                }
            }
        }
        for row in &rows {
            self.check_row(row, files, &mut findings);
        }
        findings
    }

    fn check_row(&self, row: &Row<'_>, files: &[SourceFile], findings: &mut Vec<Finding>) {
        let Row { location, id, class, tests } = row;
        let mut finding = |text| findings.push(Finding::new(location, text));
        if !CLASSES.iter().any(|known| class == known || class.starts_with(&format!("{known} "))) {
            finding(format!("class `{class}` is not one of {}", CLASSES.join(", ")));
        }
        if *class == "test" && tests.is_empty() {
            finding(format!("{id} names no test"));
        }
        let cited = format!("{}/{id}", self.name);
        for test in tests {
            match find_test_source(files, test) {
                None => finding(format!("names the test `{test}`, which does not exist")),
                Some(text) if !cites_row(&text, &cited) => {
                    finding(format!("`{test}` does not name {cited} in a comment"));
                }
                Some(_) => {}
            }
        }
    }
}

fn parse_rows<'a>(path: &'a str, text: &'a str) -> impl Iterator<Item = Row<'a>> {
    text.lines().enumerate().filter_map(move |(number, line)| {
        let cells: Vec<&str> =
            line.trim().strip_prefix('|')?.strip_suffix('|')?.split(" | ").map(str::trim).collect();
        let [id, _, class, tests] = cells.as_slice() else { return None };
        let numbered =
            id.split_once('-').is_some_and(|(_, number)| number.parse::<usize>().is_ok());
        numbered.then(|| Row {
            location: format!("{path}:{}", number + 1),
            id,
            class,
            tests: tests.split('`').skip(1).step_by(2).collect(),
        })
    })
}

/// Returns the source text of the test `name`, including the comments above it. `name` has the form
/// `crate::module::function`, where the first segment is the crate's directory name.
pub(super) fn find_test_source(files: &[SourceFile], name: &str) -> Option<String> {
    let path: Vec<&str> = name.split("::").collect();
    let (krate, function) = (path.first()?, path.last()?);
    let module = path.iter().rev().skip(1).find(|part| **part != "tests" || path.len() < 3)?;
    let folder = match *krate {
        "tests" | "xtask" => format!("{krate}/"),
        _ => format!("/{krate}/"),
    };
    let is_module = |f: &&SourceFile| {
        f.path.contains(&format!("/{module}.rs")) || f.path.contains(&format!("/{module}/"))
    };
    let candidates = files.iter().filter(|f| f.is_rust() && f.path.contains(&folder));
    candidates.filter(is_module).find_map(|f| function_source(&f.text, function))
}

fn function_source(text: &str, function: &str) -> Option<String> {
    let lines: Vec<&str> = text.lines().collect();
    let declared = format!("fn {function}(");
    let index = lines.iter().position(|line| line.contains(&declared))?;
    let indent = lines[index].len() - lines[index].trim_start().len();
    let is_end = |line: &&str| line.trim_end() == format!("{}}}", " ".repeat(indent));
    let start =
        lines[..index].iter().rposition(|line| line.trim().is_empty()).map_or(0, |index| index + 1);
    let end = lines[index..].iter().position(is_end).map_or(lines.len(), |length| index + length);
    Some(lines[start..end].join("\n"))
}

/// Returns `true` if a comment cites the row, such as `peering/T-7`.
fn cites_row(text: &str, cited: &str) -> bool {
    let comments =
        text.lines().filter_map(|line| line.split_once("//").map(|(_, comment)| comment));
    comments
        .flat_map(|comment| comment.match_indices(cited).map(move |(index, _)| &comment[index..]))
        .any(|rest| !rest[cited.len()..].starts_with(|next: char| next.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE_TEST_SOURCE: &str =
        "/// peering/T-1, peering/T-12, acl/A-2\n#[test]\nfn frames_are_read() {\n}\n";

    /// Returns the findings for a page that has `row` in place of its first ID's row, and valid
    /// rows for all other IDs.
    fn findings(page: &Page, row: &str) -> Vec<String> {
        let mut table = format!("| id | what | class | test |\n| --- | --- | --- | --- |\n{row}\n");
        let ids = page.row_counts.iter().flat_map(|(letter, count)| {
            (1..=*count).map(move |number| format!("{letter}-{number}"))
        });
        for id in ids.skip(1) {
            table.push_str(&format!("| {id} | x | later: mesh | |\n"));
        }
        let files = [
            SourceFile::new(page.path, &table),
            SourceFile::new("crates/pure/peering/tests/it/rules.rs", SAMPLE_TEST_SOURCE),
        ];
        page.check(&files).into_iter().map(|finding| finding.text).collect()
    }

    #[test]
    fn rows_with_a_class_and_a_test_that_names_them_pass() {
        for row in [
            "| T-1 | x | test | `peering::rules::frames_are_read` |",
            "| T-1 | x | out of scope: no client can see it | |",
        ] {
            assert_eq!(findings(&PAGES[0], row), Vec::<String>::new(), "{row}");
        }
    }

    #[test]
    fn reports_missing_duplicate_and_untested_rows() {
        for (row, words) in [
            ("", "has 0 rows for T-1"),
            ("| T-2 | x | later: mesh | |", "has 2 rows for T-2"),
            ("| T-1 | x | test | by eye |", "names no test"),
            ("| T-1 | x | fine | |", "class `fine` is not one of"),
            ("| T-1 | x | test | `peering::rules::lost` |", "does not exist"),
            ("| T-1 | x | test | `peering::flow::frames_are_read` |", "does not exist"),
            ("| T-1 | x | test | `state::rules::frames_are_read` |", "does not exist"),
        ] {
            assert!(findings(&PAGES[0], row).iter().any(|text| text.contains(words)), "{row}");
        }
    }

    #[test]
    fn citations_use_the_page_prefix() {
        let test = "`peering::rules::frames_are_read`";
        let found = findings(&PAGES[1], &format!("| A-1 | x | test | {test} |"));
        assert_eq!(found, [format!("{test} does not name acl/A-1 in a comment")]);
        assert_eq!(check(&[]).len(), PAGES.len(), "each missing page is reported");
    }

    #[test]
    fn a_citation_is_a_whole_number_in_a_comment() {
        let is_cited = |id: &str| cites_row(SAMPLE_TEST_SOURCE, &format!("peering/{id}"));
        assert!(is_cited("T-12") && is_cited("T-1") && !is_cited("T-2"));
        assert!(!cites_row("/// peering/T-12", "peering/T-1"));
        assert!(!cites_row("let id = \"peering/T-1\";", "peering/T-1"));
    }
}
