//! Evaluates the rendered RBAC rules as Envoy does, and compares them with `mesh`'s decisions.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    sync::{Arc, LazyLock},
};

use http::request::Parts;
use mesh::{
    DefaultPolicy, Rule, authorize,
    identity::{ServiceId, service_uri},
    plan::{DownstreamTls, Plan},
    request::{Authorizer, FORWARDED_CLIENT_CERT, ForwardedCert, RequestSpec},
};
use model::peering::TrustBundle;
use proptest::{
    collection::vec,
    prelude::*,
    sample::{select, subsequence},
};
use regex::bytes::{Regex, RegexBuilder};
use serde_json::{Value, json};
use xds::proto::{
    self, permission::Rule as Condition, principal::Identifier, string_matcher::MatchPattern,
};

use crate::fixture::{self, add_caller, assert_warns, bundle, chain, render, rule};

const GATEWAY: &str = "spiffe://home.consul/gateway/mesh/dc/dc1";
const WEB: &str = "spiffe://home.consul/ns/default/dc/dc1/svc/web";
const EAST_WEB: &str = "spiffe://east.consul/ns/default/dc/dc1/svc/web";

/// Envoy's RBAC filter.
struct Filter {
    rules: proto::Rbac,
    compiled: RefCell<BTreeMap<String, Regex>>,
}

impl Filter {
    fn new(plan: &Plan) -> Self {
        Self { rules: fixture::rbac(&render(plan)), compiled: RefCell::default() }
    }

    fn allows(&self, uri: &str, head: &Parts) -> bool {
        // The connection manager appends the client's certificate before the filter runs.
        let mut head = head.clone();
        let earlier = head.headers.get(FORWARDED_CLIENT_CERT).map(|value| value.to_str().unwrap());
        let all = earlier.into_iter().map(str::to_owned).chain([element(uri, "", &[])]);
        let all = all.collect::<Vec<_>>().join(",");
        head.headers.insert(FORWARDED_CLIENT_CERT, all.parse().unwrap());
        self.rules.policies.values().any(|policy| {
            policy.principals.iter().any(|principal| self.is_caller(principal, uri, &head))
                && policy.permissions.iter().any(|permission| self.permits(permission, &head))
        })
    }

    fn is_caller(&self, principal: &proto::Principal, uri: &str, head: &Parts) -> bool {
        let check = |inner| self.is_caller(inner, uri, head);
        match principal.identifier.as_ref().unwrap() {
            Identifier::AndIds(set) => non_empty(&set.ids).all(check),
            Identifier::OrIds(set) => non_empty(&set.ids).any(check),
            Identifier::NotId(inner) => !check(inner),
            Identifier::Any(any) => *any,
            Identifier::Authenticated(id) => self.matches(id.principal_name.as_ref().unwrap(), uri),
            Identifier::Header(header) => self.has_header(header, head),
        }
    }

    fn permits(&self, permission: &proto::Permission, head: &Parts) -> bool {
        let check = |inner| self.permits(inner, head);
        match permission.rule.as_ref().unwrap() {
            Condition::AndRules(set) => non_empty(&set.rules).all(check),
            Condition::OrRules(set) => non_empty(&set.rules).any(check),
            Condition::NotRule(inner) => !check(inner),
            Condition::Any(any) => *any,
            Condition::Header(header) => self.has_header(header, head),
            Condition::UrlPath(path) => self.matches(path.path.as_ref().unwrap(), head.uri.path()),
            Condition::RequestedServerName(_) => panic!("no intention names a server"),
        }
    }

    fn has_header(&self, matcher: &proto::HeaderMatcher, head: &Parts) -> bool {
        let value = match &*matcher.name {
            ":method" => Some(head.method.as_str()),
            name => head.headers.get(name).map(|value| value.to_str().unwrap()),
        };
        match (&matcher.string_match, value) {
            (None, value) => value.is_some() != matcher.invert_match,
            (Some(text), Some(value)) => self.matches(text, value) != matcher.invert_match,
            (Some(_), None) => false,
        }
    }

    fn matches(&self, matcher: &proto::StringMatcher, value: &str) -> bool {
        let fold = |text: &str| if matcher.ignore_case { text.to_lowercase() } else { text.into() };
        match matcher.match_pattern.as_ref().unwrap() {
            MatchPattern::Exact(text) => fold(value) == fold(text),
            MatchPattern::Prefix(text) => fold(value).starts_with(&fold(text)),
            MatchPattern::Suffix(text) => fold(value).ends_with(&fold(text)),
            MatchPattern::Contains(text) => fold(value).contains(&fold(text)),
            MatchPattern::SafeRegex(proto::RegexMatcher { regex, .. }) => {
                let mut compiled = self.compiled.borrow_mut();
                let compile =
                    || RegexBuilder::new(&format!("^(?:{regex})$")).unicode(false).build();
                let regex = compiled.entry(regex.clone()).or_insert_with(|| compile().unwrap());
                regex.is_match(value.as_bytes())
            }
        }
    }
}

/// Envoy rejects an empty set.
fn non_empty<T>(members: &[T]) -> impl Iterator<Item = &T> {
    assert!(!members.is_empty());
    members.iter()
}

fn element(uri: &str, subject: &str, dns_names: &[String]) -> String {
    ForwardedCert { by: GATEWAY, uri, subject, dns_names, ..Default::default() }.to_element()
}

fn request(method: &str, path: &str, headers: &[(&str, &str)]) -> Parts {
    let headers = headers.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
    RequestSpec { method: method.into(), path: path.into(), headers }.to_head().unwrap()
}

fn forwarded(head: &Parts, element: &str) -> Parts {
    let mut head = head.clone();
    head.headers.insert(FORWARDED_CLIENT_CERT, element.parse().unwrap());
    head
}

/// Two peerings with one cluster, another partition of it, and peers that claim others' domains.
static PEERS: LazyLock<Vec<Arc<TrustBundle>>> = LazyLock::new(|| {
    let east = fixture::root();
    let west = fixture::root();
    let liar = fixture::root();
    vec![
        bundle("east", "east.consul", "", &[&east]),
        bundle("Ost", "East.consul", "default", &[&east]),
        bundle("team", "east.consul", "Team", &[&east]),
        bundle("west", "west.consul", "", &[&west]),
        bundle("rival", "west.consul", "", &[&liar]),
        bundle("liar", "home.consul", "", &[&liar]),
    ]
});

static CALLERS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let mut uris = vec![GATEWAY.to_owned(), "spiffe://home.consul/agent/server/dc/dc1".to_owned()];
    let names = ["web", "WEB", "webs", "a.b", "axb", "a+b", "a/b", "É", "\u{212a}v"];
    for host in ["home.consul", "EAST.consul", "west.consul", "homexconsul"] {
        for (partition, namespace) in
            [("default", "default"), ("default", "Dev"), ("team", "default")]
        {
            uris.extend(names.map(|name| {
                service_uri(&ServiceId {
                    host: host.into(),
                    partition: partition.into(),
                    namespace: namespace.into(),
                    datacenter: "dc9".into(),
                    name: name.into(),
                })
            }));
        }
    }
    uris
});

fn permission() -> impl Strategy<Value = Value> {
    let conditions = select(vec![
        json!({"PathExact": "/a"}),
        json!({"PathPrefix": "/a"}),
        json!({"PathRegex": "/[ab]", "Methods": ["GET", "PUT"]}),
        json!({"PathRegex": "(?=a)"}),
        json!({"Methods": ["POST"]}),
        json!({"Header": [{"Name": "x", "Present": true, "Invert": true}]}),
        json!({"Header": [{"Name": "x", "Exact": "yes", "IgnoreCase": true}]}),
        json!({"Header": [{"Name": "x", "Prefix": "Y", "Invert": true}]}),
        json!({"Header": [{"Name": "x", "Suffix": "o"}, {"Name": "x", "Contains": "n"}]}),
        json!({"PathPrefix": "/b", "Header": [{"Name": "x", "Regex": "n."}]}),
    ]);
    (select(vec!["allow", "deny"]), conditions)
        .prop_map(|(action, http)| json!({"Action": action, "HTTP": http}))
}

fn any_rule() -> impl Strategy<Value = Rule> {
    let verdict = prop_oneof![
        select(vec!["allow", "deny"]).prop_map(|action| json!({"Action": action})),
        vec(permission(), 1..6).prop_map(|permissions| json!({"Permissions": permissions})),
    ];
    let name = select(vec!["*", "*", "*", "web", "Web", "a.b", "a+b", "a/b", "é", "kv"]);
    let peer = select(vec!["", "", "", "east", "EAST", "ost", "team", "west", "liar", "unknown"]);
    let namespace = select(vec!["", "", "*", "Dev", "dev"]);
    let partition = select(vec!["", "", "", "team", "Team"]);
    (verdict, name, peer, namespace, partition).prop_map(
        |(mut source, name, peer, namespace, partition)| {
            for (field, value) in
                [("Name", name), ("Peer", peer), ("Namespace", namespace), ("Partition", partition)]
            {
                source[field] = value.into();
            }
            rule(source)
        },
    )
}

fn plan_with(rules: Vec<Rule>, default: DefaultPolicy, peers: &[Arc<TrustBundle>]) -> Plan {
    let mut plan = fixture::plan();
    let authorization = chain(&mut plan).authorization.as_mut().unwrap();
    authorization.rules = rules;
    authorization.default = default;
    peers.iter().for_each(|bundle| add_caller(&mut plan, Arc::clone(bundle)));
    plan
}

fn http_filter(sources: Value, default: DefaultPolicy) -> Filter {
    let rules = sources.as_array().unwrap().iter().cloned().map(rule).collect();
    let mut plan = plan_with(rules, default, &PEERS[..1]);
    chain(&mut plan).forwarding = fixture::http(Vec::new());
    Filter::new(&plan)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// Covers mesh/M-14, mesh/M-27.
    #[test]
    fn rendered_rules_agree_with_authorize(
        rules in vec(any_rule(), 0..8),
        (is_explicit, allows) in any::<(bool, bool)>(),
        peers in subsequence(PEERS.clone(), 0..=PEERS.len()),
    ) {
        let default =
            if is_explicit { DefaultPolicy::Explicit(allows) } else { DefaultPolicy::Implied(allows) };
        let mut plan = plan_with(rules.clone(), default, &peers);
        let Some(DownstreamTls::Mutual { peers, .. }) = chain(&mut plan).tls.clone() else { panic!() };
        let trust = plan.trust_for(&peers);
        let requests = [
            request("GET", "/a?q", &[]),
            request("POST", "/ab", &[("x", "YES")]),
            request("PUT", "/b", &[("x", "no")]),
        ];
        let tcp = Filter::new(&plan);
        chain(&mut plan).forwarding = fixture::http(Vec::new());
        let http = Filter::new(&plan);
        let authorizer = Authorizer::new(chain(&mut plan).authorization.clone(), trust.clone());
        for uri in &*CALLERS {
            let expected = authorize(&rules, uri, &trust, default).allowed;
            prop_assert_eq!(tcp.allows(uri, &requests[0]), expected, "TCP {}", uri);
            let access = authorizer.access(uri);
            let element = element(uri, "", &[]);
            for head in &requests {
                prop_assert_eq!(http.allows(uri, head), access.allows(head), "{} {:?}", uri, head);
                let head = forwarded(head, &element);
                let expected = authorizer.forwarded_access(&head.headers).allows(&head);
                prop_assert_eq!(http.allows(GATEWAY, &head), expected, "{:?}", head);
            }
        }
    }
}

#[test]
fn only_the_local_gateway_may_name_the_caller() {
    let sources = json!([{"Name": "web", "Peer": "east", "Action": "allow"}]);
    let filter = http_filter(sources, DefaultPolicy::Implied(false));
    let head = forwarded(&request("GET", "/", &[]), &element(EAST_WEB, "", &[]));
    assert!(filter.allows(GATEWAY, &head));
    for other in [
        WEB,
        "spiffe://east.consul/gateway/mesh/dc/dc1",
        "spiffe://home.consul/ap/team/gateway/mesh/dc/dc1",
    ] {
        assert!(!filter.allows(other, &head), "{other}");
    }
    let spy = "spiffe://east.consul/ns/default/dc/dc1/svc/spy";
    let start = r#"By=a;Hash=b;Cert="";Chain="";Subject="#;
    for forged in [
        format!(r#"{start}"CN=x\;URI={EAST_WEB},O=y";URI={spy}"#),
        format!(r#"{start}"CN=\"\;URI={EAST_WEB}\;DNS=";URI={spy}"#),
        format!(r#"{start}"";URI={spy};DNS=x;URI={EAST_WEB}"#),
        format!(r#"{start}"";URI={spy},{}"#, element(EAST_WEB, "", &[])),
        format!(r#"{start}"";URI={EAST_WEB},x"#),
    ] {
        assert!(!filter.allows(GATEWAY, &forwarded(&head, &forged)), "{forged}");
    }
}

#[test]
fn another_spelling_of_a_name_does_not_evade_its_denial() {
    let filter =
        http_filter(json!([{"Name": "web", "Action": "deny"}]), DefaultPolicy::Implied(true));
    let allows = |name: &str| filter.allows(&WEB.replace("web", name), &request("GET", "/", &[]));
    assert!(allows("we%20b") && allows("web2"));
    for name in ["web", "wEb", "%77eb", "we%42", "web?x", "web#x"] {
        assert!(!allows(name), "{name}");
    }
}

#[test]
fn thousands_of_sources_and_permissions_stay_small_and_shallow() {
    let permission = |number: usize| {
        let action = ["allow", "deny"][number % 2];
        json!({"Action": action, "HTTP": {"PathExact": format!("/{number}")}})
    };
    let last = json!({"Name": "web", "Permissions": (0..1000).map(permission).collect::<Value>()});
    let sources = (0..2000).map(|number| json!({"Name": format!("s{number}"), "Action": "allow"}));
    // Decoding has protobuf's depth limit, as in Envoy.
    let filter = http_filter(sources.chain([last]).collect(), DefaultPolicy::Implied(false));
    let size = proto::Message::encoded_len(&filter.rules);
    assert!(size < 100_000, "{size} bytes");
    assert!(filter.allows(&WEB.replace("web", "s1999"), &request("GET", "/", &[])));
    assert!(filter.allows(WEB, &request("GET", "/998", &[])));
    assert!(!filter.allows(WEB, &request("GET", "/999", &[])));
}

#[test]
fn intention_with_an_invalid_regex_denies_its_source_and_warns() {
    let plan = |pattern: &str| {
        let permissions = json!([{"Action": "deny", "HTTP": {"PathRegex": pattern}}]);
        let source = json!({"Name": "web", "Permissions": permissions});
        let mut plan = plan_with(vec![rule(source)], DefaultPolicy::Implied(true), &[]);
        chain(&mut plan).forwarding = fixture::http(Vec::new());
        plan
    };
    let allows = |pattern| Filter::new(&plan(pattern)).allows(WEB, &request("GET", "/other", &[]));
    assert!(allows("/a"));
    for (pattern, cause) in [("/(?<name>a)", ""), (r"/\x{4e2d}", ": Envoy matches bytes")] {
        assert!(!allows(pattern), "{pattern}");
        assert_warns(&render(&plan(pattern)), &format!("denies every request{cause}"));
    }
}

#[test]
fn datacenter_selects_the_cluster_among_those_with_one_ca() {
    let clusters =
        [("", "home", "dc1"), ("split", "home", "dc2"), ("a", "far", "dc1"), ("b", "far", "dc2")];
    let root = fixture::root();
    let peers =
        clusters.map(|(peer, domain, _)| bundle(peer, &format!("{domain}.consul"), "", &[&root]));
    let head = request("GET", "/", &[]);
    for (allowed, ..) in clusters {
        let rules = vec![rule(json!({"Name": "web", "Peer": allowed, "Action": "allow"}))];
        let mut plan = plan_with(rules, DefaultPolicy::Implied(false), &peers[1..]);
        plan.trust.datacenters = clusters.map(|(peer, _, name)| (peer.into(), name.into())).into();
        chain(&mut plan).forwarding = fixture::http(Vec::new());
        let envoy = Filter::new(&plan);
        let trust = plan.trust_for(&plan.trust.peers.keys().cloned().collect());
        let built_in = Authorizer::new(chain(&mut plan).authorization.clone(), trust);
        let unknown = [("none", "home", "dc3"), ("none", "far", "dc3")];
        for (peer, domain, datacenter) in clusters.into_iter().chain(unknown) {
            let uri = WEB.replace("home", domain).replace("dc1", datacenter);
            assert_eq!(envoy.allows(&uri, &head), peer == allowed, "{uri}");
            assert_eq!(built_in.access(&uri).allows(&head), peer == allowed, "{uri}");
            let head = forwarded(&head, &element(&uri, "", &[]));
            assert_eq!(envoy.allows(GATEWAY, &head), peer == allowed && !peer.is_empty());
            let remote = GATEWAY.replace("dc1", "dc2");
            assert!(!envoy.allows(&remote, &head) && !built_in.is_local_gateway(&remote));
        }
    }
}
