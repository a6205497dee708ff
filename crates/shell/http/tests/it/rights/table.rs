//! Parser for the permission table, whose header documents the format.

#[derive(Clone, Debug)]
pub(super) struct Asked {
    pub(super) method: &'static str,
    pub(super) path: &'static str,
    pub(super) body: &'static str,
}

/// A request and its expected outcomes.
#[derive(Debug)]
pub(super) struct Row {
    pub(super) request: Asked,
    /// Setup request sent before each attempt.
    pub(super) first: Option<Asked>,
    /// Outcomes, each with the tokens that get it.
    pub(super) expected: Vec<(&'static str, Vec<&'static str>)>,
}

fn asked(line: &'static str) -> Asked {
    let (method, rest) = line.split_once(' ').unwrap();
    let (path, body) = rest.split_once(' ').unwrap_or((rest, ""));
    Asked { method, path, body }
}

pub(super) fn rows(text: &'static str) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let Some(inner) = line.strip_prefix("    ") else {
            rows.push(Row { request: asked(line), first: None, expected: Vec::new() });
            continue;
        };
        let row = rows.last_mut().unwrap();
        match inner.strip_prefix("first: ") {
            Some(first) => row.first = Some(asked(first)),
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
        let named = |known: &str| known == name || known == base && name != "node+service:read";
        let of = |wanted: &dyn Fn(&str) -> bool| {
            let found =
                self.expected.iter().find(|(_, tokens)| tokens.iter().any(|one| wanted(one)));
            found.map(|(outcome, _)| *outcome)
        };
        let found = of(&|one| one == "all").or_else(|| of(&|one| named(one)));
        let found = found.or_else(|| match name {
            "unknown" => Some("unknown"),
            _ => of(&|one| one == "others"),
        });
        found.unwrap_or_else(|| panic!("{:?} has no outcome for {name}", self.request))
    }
}
