//! Parser for the permission table, `data/rights.txt`. The format is documented at the top of that
//! file.

#[derive(Clone, Debug)]
pub(super) struct TableRequest {
    pub(super) method: &'static str,
    pub(super) path: &'static str,
    pub(super) body: &'static str,
}

/// A row of the permission table: a request and its expected outcomes.
#[derive(Debug)]
pub(super) struct Row {
    pub(super) request: TableRequest,
    /// Setup request sent before each attempt.
    pub(super) setup: Option<TableRequest>,
    /// The expected outcomes, each with the names of the tokens that it applies to.
    pub(super) expected: Vec<(&'static str, Vec<&'static str>)>,
}

fn parse_request(line: &'static str) -> TableRequest {
    let (method, rest) = line.split_once(' ').unwrap();
    let (path, body) = rest.split_once(' ').unwrap_or((rest, ""));
    TableRequest { method, path, body }
}

pub(super) fn parse_rows(text: &'static str) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let Some(inner) = line.strip_prefix("    ") else {
            rows.push(Row { request: parse_request(line), setup: None, expected: Vec::new() });
            continue;
        };
        let row = rows.last_mut().unwrap();
        match inner.strip_prefix("first: ") {
            Some(first) => row.setup = Some(parse_request(first)),
            None => {
                let (outcome, tokens) = inner.rsplit_once(": ").unwrap();
                row.expected.push((outcome, tokens.split(' ').collect()));
            }
        }
    }
    rows
}

impl Row {
    /// Returns the expected outcome for the named token.
    pub(super) fn outcome_for(&self, name: &str) -> &'static str {
        let base = name.split(':').next().unwrap();
        let matches_name =
            |known: &str| known == name || known == base && name != "node+service:read";
        let find_outcome = |predicate: &dyn Fn(&str) -> bool| {
            let found = self
                .expected
                .iter()
                .find(|(_, tokens)| tokens.iter().any(|token| predicate(token)));
            found.map(|(outcome, _)| *outcome)
        };
        let found = find_outcome(&|token| token == "all")
            .or_else(|| find_outcome(&|token| matches_name(token)));
        let found = found.or_else(|| match name {
            "unknown" => Some("unknown"),
            _ => find_outcome(&|token| token == "others"),
        });
        found.unwrap_or_else(|| panic!("{:?} has no outcome for {name}", self.request))
    }
}
