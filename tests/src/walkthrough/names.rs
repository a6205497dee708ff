//! Randomizes the names and ports in the walkthrough document, such as `cluster-01` or `8500`, so
//! that a run cannot depend on the literal values.

use std::collections::BTreeMap;

use super::page::Page;
use crate::ports;
use crate::random::Random;

/// Map from the names and ports in the walkthrough document to their random replacements.
#[derive(Debug, Clone)]
pub(super) struct NameMap(BTreeMap<String, String>);

impl NameMap {
    /// Generates the replacements. Each port number is replaced with a free port. Each name gets a
    /// random suffix, so that names keep the sort order shown in the document.
    pub(super) fn generate(page: &Page, seed: u64) -> Self {
        let mut random = Random::seeded(seed);
        let generate = |original: &String| {
            let replacement = if original.parse::<u16>().is_ok() {
                ports::free_port().to_string()
            } else {
                format!("{original}-{:04x}", random.below(0x10000))
            };
            (original.clone(), replacement)
        };
        Self(page.names.iter().map(generate).collect())
    }

    /// Formats all replacements on one line.
    pub(super) fn summary(&self) -> String {
        let pairs: Vec<String> = self
            .0
            .iter()
            .map(|(original, replacement)| format!("{original}={replacement}"))
            .collect();
        pairs.join(" ")
    }

    /// Returns the environment variables that the walkthrough exports in `terminal`, with names and
    /// ports replaced.
    pub(super) fn environment(&self, page: &Page, terminal: &str) -> Vec<(String, String)> {
        let variables = page.env.iter().filter(|(owner, _, _)| owner == terminal);
        variables.map(|(_, name, value)| (name.clone(), self.replace(value))).collect()
    }

    /// Substitutes this run's names in `text`, matching whole words only.
    pub(super) fn replace(&self, text: &str) -> String {
        let mut replaced = String::with_capacity(text.len());
        let mut rest = text;
        while let Some(next) = rest.chars().next() {
            let mid_word = replaced.ends_with(|c: char| c.is_ascii_alphanumeric());
            let found = self.0.iter().filter(|_| !mid_word).find(|(original, _)| {
                rest.strip_prefix(original.as_str())
                    .is_some_and(|after| !after.starts_with(|c: char| c.is_ascii_alphanumeric()))
            });
            let length = match found {
                Some((original, replacement)) => {
                    replaced.push_str(replacement);
                    original.len()
                }
                None => {
                    replaced.push(next);
                    next.len_utf8()
                }
            };
            rest = &rest[length..];
        }
        replaced
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaces_whole_words_and_ports() {
        let page = Page {
            names: ["backend", "9001"].map(str::to_owned).to_vec(),
            env: vec![("Terminal 1".to_owned(), "ADDR".to_owned(), "127.0.0.1:9001".to_owned())],
            steps: Vec::new(),
        };
        let names = NameMap::generate(&page, 1);
        let text = names.replace("backend:9001:backend-1:backends:19001");
        let parts: Vec<&str> = text.split(':').collect();
        assert!(parts[0].starts_with("backend-") && parts[0].len() == 12, "{text}");
        assert!(parts[1].parse::<u16>().is_ok_and(|port| port != 9001), "{text}");
        assert_eq!(parts[2], format!("{}-1", parts[0]));
        assert_eq!(parts[3..], ["backends", "19001"]);
        assert_eq!(parts[0], NameMap::generate(&page, 1).replace("backend"));
        let address = ("ADDR".to_owned(), format!("127.0.0.1:{}", parts[1]));
        assert_eq!(names.environment(&page, "Terminal 1"), [address]);
        assert_eq!(names.environment(&page, "Terminal 2"), []);
    }
}
