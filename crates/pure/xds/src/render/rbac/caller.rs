//! The sources of intentions as RBAC principals, which are regular expressions over SPIFFE IDs.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
};

use mesh::{
    Rule, Trust,
    identity::{ServiceId, service_uri},
    request::{FORWARDED_CLIENT_CERT, forwarded_uri_pattern},
};
use model::{PeerName, Str, intention::Caller, join::ServiceHash, tenancy::DEFAULT};

use crate::{
    proto::{Authenticated, Principal, PrincipalSet, principal::Identifier},
    render::matcher,
};

/// Maximum number of service names in one expression, which keeps it far below RE2's size limit.
const MAX_NAMES: usize = 64;
/// Maximum number of trust domains whose pairs are all listed, as 0.5.0 lists them. Any change to
/// that filter makes Envoy drain its connections.
const MAX_PAIRED_DOMAINS: usize = 64;
/// The percent escapes that a wildcard matches. Escaped letters, digits and `-._~` are excluded: no
/// CA writes them, and `%77eb` must not bypass an intention for `web`.
const ESCAPE: &str = "%(?i:[0189a-f][0-9a-f]|2[0-9a-cf]|3[a-f]|40|5[b-e]|60|7[b-df])";
/// Capitals that are not the uppercase form of their own lowercase form, such as the Kelvin sign.
const ALTERNATE_CAPITALS: &str =
    "\u{212a}\u{212b}\u{2126}\u{1e9e}\u{3f4}\u{1c5}\u{1c8}\u{1cb}\u{1f2}";

/// A set of services in one cluster. `None` is a wildcard.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pattern {
    /// The trust domain of a peer's cluster, in lowercase; `None` for the local cluster.
    peer_domain: Option<Str>,
    /// The caller's datacenter, if its cluster shares a trust domain with another cluster.
    datacenter: Option<Str>,
    /// In lowercase.
    partition: Option<Str>,
    namespace: Option<Str>,
    /// In lowercase.
    name: Option<Str>,
}

/// The clusters whose services may call a filter chain.
#[derive(Debug)]
pub(super) struct Callers<'a> {
    local_domain: &'a str,
    local_datacenter: Option<&'a Str>,
    /// The pattern for all services of each peer. Peerings with the same partition of one cluster
    /// have the same pattern.
    peers: Vec<(PeerName, Pattern)>,
    /// Partition of the mesh gateways that may name a peer's caller; `None` if none may.
    gateway_partition: Option<&'a str>,
}

/// The place where Envoy finds a caller's ID.
#[derive(Clone, Copy)]
enum IdSource {
    Certificate,
    Header,
}

impl Pattern {
    pub(super) const fn is_peer(&self) -> bool {
        self.peer_domain.is_some()
    }

    pub(super) const fn is_exact(&self) -> bool {
        self.partition.is_some() && self.namespace.is_some() && self.name.is_some()
    }

    pub(super) fn is_in_domain(&self, trust_domain: &str, local_domain: &str) -> bool {
        self.peer_domain.as_deref().unwrap_or(local_domain).eq_ignore_ascii_case(trust_domain)
    }

    /// Returns the pattern's only service, or `None` for a wildcard.
    pub(super) fn service(&self) -> Option<ServiceHash> {
        Some(ServiceHash::of(self.namespace.as_deref()?, self.name.as_deref()?))
    }

    /// Returns the patterns of intentions that include all services of this one.
    pub(super) fn covering(&self) -> impl Iterator<Item = Self> {
        [(true, true), (true, false), (false, true), (false, false)].into_iter().map(
            |(has_namespace, has_name)| Self {
                namespace: self.namespace.clone().filter(|_| has_namespace),
                name: self.name.clone().filter(|_| has_name),
                ..self.clone()
            },
        )
    }

    /// Returns the pattern of all services in every partition of this one's cluster.
    pub(super) fn in_any_partition(&self) -> Self {
        Self { partition: None, namespace: None, name: None, ..self.clone() }
    }

    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let overlap = |a: &Option<Str>, b: &Option<Str>| a.is_none() || b.is_none() || a == b;
        self.peer_domain == other.peer_domain
            && overlap(&self.datacenter, &other.datacenter)
            && overlap(&self.partition, &other.partition)
            && overlap(&self.namespace, &other.namespace)
            && overlap(&self.name, &other.name)
    }
}

impl<'a> Callers<'a> {
    pub(super) fn new(trust: &'a Trust, gateway_partition: Option<&'a str>) -> Self {
        let mut peers = Vec::new();
        for bundle in trust.callers.iter().filter_map(|peer| trust.peers.get(peer)) {
            let datacenter = trust.datacenters.get(&bundle.peer_name).cloned();
            let partition = Some(&*bundle.exported_partition).filter(|name| !name.is_empty());
            let partition = Str::from(partition.unwrap_or(DEFAULT).to_lowercase());
            let any_service = ServiceId {
                host: bundle.trust_domain.to_ascii_lowercase().into(),
                partition: partition.clone(),
                namespace: DEFAULT.into(),
                datacenter: datacenter.clone().unwrap_or_else(|| "any".into()),
                name: "any".into(),
            };
            let pattern = Pattern {
                peer_domain: Some(any_service.host.clone()),
                datacenter,
                partition: Some(partition),
                namespace: None,
                name: None,
            };

            // Resolve a sample ID, so that Envoy admits only the peers that `Trust` would
            // recognize.
            let names = trust.callers(&service_uri(&any_service)).unwrap_or_default();
            if names.iter().any(|name| name.peer == bundle.peer_name) {
                peers.push((bundle.peer_name.clone(), pattern));
            }
        }
        let local_datacenter = trust.datacenters.get("");
        Self { local_domain: &trust.local.trust_domain, local_datacenter, peers, gateway_partition }
    }

    /// Returns the services that match the rule's source. A peer that may not call has none.
    pub(super) fn of_rule(&self, rule: &Rule) -> Vec<Pattern> {
        let Caller { peer, service } = Caller::from_source(&rule.source, &rule.tenancy);
        let exact = |name: &str| (name != "*").then(|| Str::from(name));
        let namespace = exact(&service.tenancy.namespace);
        let name = exact(&service.name.key());
        let partition = service.tenancy.partition;
        if peer.is_local() {
            // A caller's partition is always in lowercase, so a source with capitals matches none.
            let can_match = partition.to_lowercase() == *partition;
            let pattern = Pattern { partition: Some(partition), namespace, name, ..self.local() };
            return can_match.then_some(pattern).into_iter().collect();
        }
        let clusters = self.peers.iter().filter(|(known, _)| known.matches(&peer));
        let narrow = |(_, all): &(PeerName, Pattern)| Pattern {
            namespace: namespace.clone(),
            name: name.clone(),
            ..all.clone()
        };
        clusters.map(narrow).collect()
    }

    fn local(&self) -> Pattern {
        let datacenter = self.local_datacenter.cloned();
        Pattern { peer_domain: None, datacenter, partition: None, namespace: None, name: None }
    }

    /// Returns all services of the local cluster and of each peer.
    pub(super) fn of_each_cluster(&self) -> Vec<Pattern> {
        [self.local()].into_iter().chain(self.peers.iter().map(|(_, all)| all.clone())).collect()
    }

    /// Returns a principal for the services of `pattern` that are in none of `exceptions`.
    pub(super) fn principal_except(&self, pattern: &Pattern, exceptions: &[&Pattern]) -> Principal {
        let included = combine(Identifier::OrIds, self.principals(&[pattern]));
        let excluded = self.principals(exceptions).into_iter().map(not);
        combine(Identifier::AndIds, [included].into_iter().chain(excluded).collect())
    }

    /// Returns principals of which one matches if the caller is in one of `patterns`.
    pub(super) fn principals(&self, patterns: &[&Pattern]) -> Vec<Principal> {
        // One expression for many names is smaller, and Envoy runs it in one pass.
        let mut groups = BTreeMap::<Pattern, Vec<Option<&str>>>::new();
        for pattern in patterns {
            let group = Pattern { name: None, ..Pattern::clone(pattern) };
            groups.entry(group).or_default().push(pattern.name.as_deref());
        }
        let mut principals = Vec::new();
        for (group, names) in &groups {
            for names in names.chunks(MAX_NAMES) {
                let direct = self.service_regex(group, names, IdSource::Certificate);
                principals.push(authenticated(direct));

                // A peer's request may also come from a local mesh gateway, which names the caller
                // in `x-forwarded-client-cert`.
                let Some(partition) = self.gateway_partition.filter(|_| group.is_peer()) else {
                    continue;
                };
                let id = forwarded_uri_pattern(&self.service_regex(group, names, IdSource::Header));
                let id = matcher::string(matcher::regex(id), false);
                let header = matcher::header(FORWARDED_CLIENT_CERT.as_str(), Some(id), false);
                let both = vec![self.gateway(partition), wrap(Identifier::Header(header))];
                principals.push(combine(Identifier::AndIds, both));
            }
        }
        principals
    }

    fn gateway(&self, partition: &str) -> Principal {
        let partition = partition.to_lowercase();
        let prefix = prefix_regex(self.local_domain, Some(&partition), IdSource::Certificate);
        let datacenter = datacenter_regex(self.local_datacenter, IdSource::Certificate);
        authenticated(format!("{prefix}/gateway/mesh/dc/{datacenter}"))
    }

    fn service_regex(&self, group: &Pattern, names: &[Option<&str>], source: IdSource) -> String {
        let domain = group.peer_domain.as_deref().unwrap_or(self.local_domain);
        let prefix = prefix_regex(domain, group.partition.as_deref(), source);
        let namespace = segment_regex(group.namespace.as_deref(), false, source);
        let names: Vec<String> =
            names.iter().map(|name| segment_regex(*name, true, source)).collect();
        let names = names.join("|");
        let datacenter = datacenter_regex(group.datacenter.as_ref(), source);
        format!("{prefix}/ns/{namespace}/dc/{datacenter}/svc/(?i:{names})")
    }
}

impl IdSource {
    /// Returns the characters that end a segment of an ID.
    const fn delimiters(self) -> &'static str {
        match self {
            Self::Certificate => "/?#",
            Self::Header => "/?#;,\"",
        }
    }
}

/// Returns principals of which one matches a certificate with IDs in two of `domains`, or with one
/// of the characters `forbidden` in an ID.
pub(super) fn ambiguous(domains: &BTreeSet<String>, forbidden: &str) -> Vec<Principal> {
    let all: Vec<Principal> = domains.iter().map(|domain| in_domain(domain)).collect();
    let mut principals = vec![authenticated(format!("(?is:spiffe:.*[{forbidden}].*)"))];
    add_any_two(&all, &mut principals);
    principals
}

/// Adds principals of which one matches if any two of `all` do. The two are either in different
/// parts or in the same one. Halving takes n log n expressions, and listing the pairs n²/2.
fn add_any_two(all: &[Principal], principals: &mut Vec<Principal>) {
    if all.len() < 2 {
        return;
    }
    let split = if all.len() <= MAX_PAIRED_DOMAINS { all.len() - 1 } else { all.len() / 2 };
    let (earlier, later) = all.split_at(split);
    add_any_two(earlier, principals);
    add_any_two(later, principals);
    let any = |part: &[Principal]| combine(Identifier::OrIds, part.to_vec());
    principals.push(combine(Identifier::AndIds, vec![any(later), any(earlier)]));
}

/// Matches every ID that an intention's principal for this trust domain could match.
pub(super) fn in_domain(domain: &str) -> Principal {
    let domain = segment_regex(Some(domain), false, IdSource::Certificate);
    authenticated(format!("(?i:spiffe://{domain})/(?s:.*)"))
}

/// Matches the ID of any service in one partition of a trust domain.
pub(super) fn in_partition(domain: &str, partition: &str) -> Principal {
    let prefix = prefix_regex(domain, Some(partition), IdSource::Certificate);
    authenticated(format!("{prefix}/ns/(?s:.*)"))
}

/// Matches the ID of any service or mesh gateway in a datacenter.
pub(super) fn in_datacenter(datacenter: &Str) -> Principal {
    let datacenter = datacenter_regex(Some(datacenter), IdSource::Certificate);
    authenticated(format!("(?s:.*)/dc/{datacenter}(?:/svc/[^/]*)?"))
}

pub(super) fn not(excluded: Principal) -> Principal {
    wrap(Identifier::NotId(Box::new(excluded)))
}

fn datacenter_regex(datacenter: Option<&Str>, source: IdSource) -> String {
    match datacenter {
        Some(name) => format!("(?i:{})", segment_regex(Some(name), false, source)),
        None => format!("[^{}]+", source.delimiters()),
    }
}

fn prefix_regex(domain: &str, partition: Option<&str>, source: IdSource) -> String {
    let domain = segment_regex(Some(domain), false, source);
    let optional = if matches!(partition, None | Some(DEFAULT)) { "?" } else { "" };
    let partition = segment_regex(partition, true, source);
    format!("(?i:spiffe://{domain})(?:/ap/(?i:{partition})){optional}")
}

/// Returns an expression for a percent-encoded segment, or for any segment if `text` is `None`.
/// With `folds_case`, it also matches uppercase forms outside ASCII. The caller adds `(?i)` for
/// ASCII.
fn segment_regex(text: Option<&str>, folds_case: bool, source: IdSource) -> String {
    let delimiters = source.delimiters();
    let Some(text) = text else { return format!("(?:[^%{delimiters}]|{ESCAPE})+") };
    let mut regex = String::new();
    for character in text.chars() {
        let mut forms = vec![match character {
            'a'..='z' | 'A'..='Z' | '0'..='9' | '-' | '_' | '~' => character.to_string(),
            '.' => r"\.".into(),
            _ => escaped(character),
        }];
        // CAs differ in the punctuation that they escape.
        let is_optional = character.is_ascii_punctuation() && !"-_~.%".contains(character);
        if is_optional && !delimiters.contains(character) {
            forms.push(format!(r"\x{:02x}", u32::from(character)));
        }
        if folds_case {
            let capitals = character.to_uppercase().chain(ALTERNATE_CAPITALS.chars());
            let is_capital = |other: &char| {
                !other.is_ascii() && *other != character && other.to_lowercase().eq([character])
            };
            forms.extend(capitals.filter(is_capital).map(escaped));
        }
        match &forms[..] {
            [only] => regex.push_str(only),
            _ => regex.push_str(&format!("(?:{})", forms.join("|"))),
        }
    }
    regex
}

fn escaped(character: char) -> String {
    let mut escapes = String::new();
    for byte in character.encode_utf8(&mut [0; 4]).bytes() {
        // Writing to a String cannot fail.
        let _ = write!(escapes, "%{byte:02x}");
    }
    format!("(?i:{escapes})")
}

pub(super) fn authenticated(regex: String) -> Principal {
    let principal_name = Some(matcher::string(matcher::regex(regex), false));
    wrap(Identifier::Authenticated(Authenticated { principal_name }))
}

pub(super) fn combine(operator: fn(PrincipalSet) -> Identifier, ids: Vec<Principal>) -> Principal {
    match <[Principal; 1]>::try_from(ids) {
        Ok([only]) => only,
        Err(ids) => wrap(operator(PrincipalSet { ids })),
    }
}

const fn wrap(identifier: Identifier) -> Principal {
    Principal { identifier: Some(identifier) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the principals for `count` trust domains, and those that match two of them.
    fn render(count: usize) -> (Vec<Principal>, Vec<Principal>) {
        let domains: BTreeSet<String> = (0..count).map(|it| format!("{it}.consul")).collect();
        let all = domains.iter().map(|domain| in_domain(domain)).collect();
        (all, ambiguous(&domains, ";").split_off(1))
    }

    /// Returns the alternatives on each side of a conjunction.
    fn sides(principal: &Principal) -> [&[Principal]; 2] {
        let Some(Identifier::AndIds(both)) = &principal.identifier else { panic!("{principal:?}") };
        let [later, earlier] = &both.ids[..] else { panic!("{principal:?}") };
        [later, earlier].map(|side| match &side.identifier {
            Some(Identifier::OrIds(set)) => set.ids.as_slice(),
            _ => std::slice::from_ref(side),
        })
    }

    #[test]
    fn any_two_trust_domains_are_ambiguous_and_one_is_not() {
        for count in [1, 2, 3, 64, 65, 131] {
            let (all, principals) = render(count);
            let positions = |side: &[Principal]| -> Vec<usize> {
                side.iter().map(|id| all.iter().position(|it| it == id).unwrap()).collect()
            };
            let mut denied = BTreeSet::<(usize, usize)>::new();
            for principal in &principals {
                let [later, earlier] = sides(principal).map(positions);
                for one in later {
                    denied.extend(earlier.iter().map(|other| (one, *other)));
                }
            }
            let pairs = (0..count).flat_map(|one| (0..one).map(move |other| (one, other)));
            assert!(denied.into_iter().eq(pairs), "{count}");
        }
    }

    #[test]
    fn few_trust_domains_keep_the_released_filter() {
        let (all, principals) = render(64);
        assert_eq!(principals.len(), 63);
        for (index, principal) in (1_usize..).zip(&principals) {
            assert_eq!(sides(principal), [&all[index..=index], &all[..index]]);
        }
    }

    #[test]
    fn a_thousand_trust_domains_take_under_forty_expressions_each() {
        let (_, principals) = render(1_000);
        let count = principals.iter().flat_map(sides).flatten().count();
        assert!(count < 40_000, "{count}");
    }
}
