//! Hints for NXDOMAIN answers to names that are close to a valid one.

use model::{Scope, tenancy::DEFAULT};

use super::{Answerer, Question, locality::Locality};

/// Keyword labels, which are ignored when guessing the intended name.
const WORDS: [&str; 6] = ["service", "peer", "dc", "node", "connect", "virtual"];

impl Answerer<'_> {
    /// Returns a hint for a question that resulted in NXDOMAIN. If the non-keyword labels name a
    /// local service, or a peer and one of its services, the hint is the correct name or a note
    /// that no instance is healthy.
    pub(super) fn hint(&self, question: &Question<'_>) -> Option<String> {
        let labels: Option<Vec<String>> = question
            .labels
            .iter()
            .map(|label| str::from_utf8(label).ok().map(str::to_lowercase))
            .collect();
        let mut names = labels?;
        names.retain(|name| !WORDS.contains(&name.as_str()) && *name != self.zone.datacenter);
        let here = || Scope::local(&self.zone.partition);
        let peer = |name: &str| Scope::peer(&self.zone.partition, name);
        let meant = match names.as_slice() {
            [service] => vec![(service, here())],
            [one, two] => vec![(one, peer(two)), (two, peer(one))],
            _ => return None,
        };
        meant.into_iter().find_map(|(service, scope)| {
            let at = Locality { scope, namespace: DEFAULT.into() };
            if !self.catalog.is_known(&at.wanted(service, None, false)) {
                return None;
            }
            let full = self.service_name(service, &at, question.spelled)?;
            // Local names may omit the datacenter.
            let short = question.spelled.prepend(&format!("{service}.service"))?;
            let right = if at.imported() { &full } else { &short };
            Some(if [&full, right].iter().any(|name| name.same_as(question.name)) {
                format!("no instance of {service} is healthy")
            } else {
                format!("did you mean {}?", right.to_string().trim_end_matches('.'))
            })
        })
    }
}
