//! Builds "did you mean" hints for NXDOMAIN answers when the queried name resembles a valid name.

use model::{Scope, tenancy::DEFAULT};

use super::{Answerer, Question, locality::Locality};

/// Keyword labels, which are ignored when guessing the intended name.
const KEYWORDS: [&str; 6] = ["service", "peer", "dc", "node", "connect", "virtual"];

impl Answerer<'_> {
    /// Returns a hint for a question that resulted in NXDOMAIN.
    ///
    /// There is a hint only if the non-keyword labels name a local service, or a peer and one of
    /// its services. The hint suggests the correct name. If the name was already correct, the hint
    /// states that no instance is healthy.
    pub(super) fn nxdomain_hint(&self, question: &Question<'_>) -> Option<String> {
        let labels: Option<Vec<String>> = question
            .labels
            .iter()
            .map(|label| str::from_utf8(label).ok().map(str::to_lowercase))
            .collect();
        let mut names = labels?;
        names.retain(|name| !KEYWORDS.contains(&name.as_str()) && *name != self.zone.datacenter);
        let local = || Scope::local(&self.zone.partition);
        let peer = |name: &str| Scope::peer(&self.zone.partition, name);
        let candidates = match names.as_slice() {
            [service] => vec![(service, local())],
            [first, second] => vec![(first, peer(second)), (second, peer(first))],
            _ => return None,
        };
        candidates.into_iter().find_map(|(service, scope)| {
            let locality = Locality { scope, namespace: DEFAULT.into() };
            if !self.catalog.has_instances(&locality.selector(service, None, false)) {
                return None;
            }
            let full = self.service_name(service, &locality, question.client_zone)?;
            // Local names may omit the datacenter.
            let short = question.client_zone.prepend(&format!("{service}.service"))?;
            let suggestion = if locality.is_imported() { &full } else { &short };
            Some(if [&full, suggestion].iter().any(|name| name.eq_ignore_case(question.name)) {
                format!("no instance of {service} is healthy")
            } else {
                format!("did you mean {}?", suggestion.to_string().trim_end_matches('.'))
            })
        })
    }
}
