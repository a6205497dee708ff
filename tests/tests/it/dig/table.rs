//! Tables of DNS queries and expected responses. An entry looks like this:
//!
//! ```text
//! web.service.consul SRV +tcp
//! web.service.dc1.consul SRV
//!   NOERROR qr aa rd
//!   answer {q} 0 IN SRV 1 1 {port 1} n1.node.dc1.consul.
//!   additional n1.node.dc1.consul. 0 IN A {n1}
//! ```
//!
//! An entry starts with one or more lines of `dig` arguments. The indented lines give the expected
//! status and flags, followed by every expected record with its section. `{q}` stands for the query
//! name as typed, and "authority SOA" stands for the SOA record of `consul.`. All other
//! placeholders are expanded by [`Catalog`].

use product_tests::dig::Reply;

use super::catalog::Catalog;

const SOA_RECORD: &str = "consul. 0 IN SOA ns.consul. hostmaster.consul. SERIAL 3600 600 86400 0";

/// A query and its expected response.
#[derive(Debug)]
pub(super) struct Row {
    /// The dig arguments, with placeholders unexpanded.
    question: String,
    expected: Vec<String>,
}

/// Parses a table into one row per query.
pub(super) fn parse_rows(table: &str) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    let mut group_start = 0;
    for line in table.lines().filter(|line| !line.trim().is_empty() && !line.starts_with('#')) {
        match line.strip_prefix("  ") {
            Some(expected) => {
                for row in rows.iter_mut().skip(group_start) {
                    row.expected.push(expected.trim().to_owned());
                }
            }
            None => {
                // A query that follows expectation lines starts a new entry. The queries of one
                // entry share the same expected response.
                if rows.last().is_some_and(|row| !row.expected.is_empty()) {
                    group_start = rows.len();
                }
                rows.push(Row { question: line.trim().to_owned(), expected: Vec::new() });
            }
        }
    }
    assert!(rows.iter().all(|row| !row.expected.is_empty()), "a query has no expected response");
    rows
}

impl Row {
    /// Returns the dig arguments with placeholders expanded.
    pub(super) fn question(&self, catalog: &Catalog) -> String {
        catalog.expand(&self.question)
    }

    /// Compares `reply` with the row. The error lists the missing and unexpected lines.
    pub(super) fn check(&self, reply: &Reply, catalog: &Catalog) -> Result<(), String> {
        let expected = self.expected(catalog);
        let mut actual = vec![format!("{} {}", reply.status, reply.flags)];
        for (name, section) in [
            ("answer", &reply.answer),
            ("authority", &reply.authority),
            ("additional", &reply.additional),
        ] {
            actual.extend(section.iter().map(|record| format!("{name} {record}")));
        }
        actual.sort();
        if actual == expected {
            return Ok(());
        }
        let difference = |left: &[String], right: &[String]| -> Vec<String> {
            left.iter().filter(|line| !right.contains(line)).cloned().collect()
        };
        Err(format!(
            "dig {}\n  missing: {:#?}\n  not expected: {:#?}",
            self.question(catalog),
            difference(&expected, &actual),
            difference(&actual, &expected)
        ))
    }

    fn expected(&self, catalog: &Catalog) -> Vec<String> {
        let question = self.question(catalog);
        let name = question.split_whitespace().next().unwrap_or_default();
        let name = if name.ends_with('.') { name.to_owned() } else { format!("{name}.") };
        let mut expected: Vec<String> = self
            .expected
            .iter()
            .map(|line| {
                let line = line.replace("authority SOA", &format!("authority {SOA_RECORD}"));
                catalog.expand(&line.replace("{q}", &name))
            })
            .collect();
        expected.sort();
        expected
    }
}
