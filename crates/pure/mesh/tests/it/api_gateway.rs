//! Plans of API gateways.

use mesh::{
    plan::{DownstreamTls, FilterChain, Forwarding, Plan, Route},
    planner::{self, Implementation, PlanQuery},
    request::Router,
};
use model::Tenancy;
use serde_json::{Value, json};

use crate::{
    cluster::{Cluster, plan_query},
    gateway_fixture::{
        cluster_with, http, listener_names, plan, plan_with_rules, set_protocol, warns,
    },
};

const KEY: &str = "c2VjcmV0IGtleSEh";

/// Returns a gateway whose listeners default to HTTP on port 80, in a mesh of HTTP services.
pub(crate) fn gateway(listeners: &[Value]) -> Cluster {
    let mut cluster = cluster_with("api-gateway");
    cluster.write_config_entry(
        &json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}),
    );
    set_protocol(&mut cluster, "db", "tcp");
    let listeners = listeners.iter().enumerate().map(|(index, fields)| {
        let mut listener = json!({"Name": format!("l{index}"), "Port": 80, "Protocol": "http"});
        listener.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        listener
    });
    let listeners: Value = listeners.collect();
    cluster
        .write_config_entry(&json!({"Kind": "api-gateway", "Name": "gw", "Listeners": listeners}));
    cluster.write_config_entry(&json!({
        "Kind": "jwt-provider", "Name": "sso", "Issuer": "sso",
        "JSONWebKeySet": {"Local": {"Filename": "/keys.json"}},
    }));
    cluster.write_config_entry(&certificate());
    cluster
}

fn certificate() -> Value {
    let pem = |label: &str, body: &str| {
        format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n")
    };
    json!({
        "Kind": "inline-certificate", "Name": "shop",
        "Certificate": pem("CERTIFICATE", "Y2VydA=="), "PrivateKey": pem("PRIVATE KEY", KEY),
    })
}

pub(crate) fn add_route(cluster: &mut Cluster, name: &str, hostnames: &[&str], rules: &[Value]) {
    cluster.write_config_entry(&json!({
        "Kind": "http-route", "Name": name, "Parents": [{"Name": "gw"}],
        "Hostnames": hostnames, "Rules": rules,
    }));
}

pub(crate) fn to(service: &str) -> Value {
    json!({"Services": [{"Name": service}]})
}

/// Returns a policy or filter that requires these claims from `provider`.
pub(crate) fn jwt(provider: &str, claims: &[(&str, &str)]) -> Value {
    let claims: Value =
        claims.iter().map(|(name, value)| json!({"Path": [name], "Value": value})).collect();
    json!({"JWT": {"Providers": [{"Name": provider, "VerifyClaims": claims}]}})
}

fn only_chain(plan: &Plan) -> &FilterChain {
    &plan.listeners[0].filter_chains[0]
}

fn routes(plan: &Plan) -> &[Route] {
    &http(only_chain(plan)).virtual_hosts[0].routes
}

fn shares<'p>(plan: &'p Plan, route: &Route) -> Vec<(&'p str, u32)> {
    route.clusters.iter().map(|it| (&*plan.clusters[&it.cluster].description, it.weight)).collect()
}

#[track_caller]
fn assert_closed(plan: &Plan, expected: &str) {
    let Forwarding::Closed { reason } = &only_chain(plan).forwarding else { panic!("open") };
    assert!(reason.contains(expected), "{reason}");
}

#[test]
fn narrower_matches_precede_across_routes_and_then_older_routes() {
    let mut cluster = gateway(&[json!({})]);
    let present = json!([{"Match": "present", "Name": "x"}]);
    for (name, matching) in [
        ("older", json!({})),
        ("newer", json!({})),
        ("method", json!({"Method": "GET"})),
        ("exact", json!({"Path": {"Match": "exact", "Value": "/"}})),
        ("query", json!({"Query": present})),
        ("header", json!({"Headers": present})),
        ("longer", json!({"Path": {"Match": "prefix", "Value": "/a"}})),
    ] {
        add_route(
            &mut cluster,
            name,
            &[],
            &[json!({"Matches": [matching], "Services": [{"Name": name}]})],
        );
    }
    let plan = plan(&cluster);
    let order: Vec<&str> = routes(&plan).iter().map(|route| shares(&plan, route)[0].0).collect();
    assert_eq!(order, ["longer", "header", "query", "exact", "method", "older", "newer"]);
    assert_eq!(listener_names(&plan), ["http:10.0.0.5:80"]);
    assert!(plan.warnings.is_empty(), "{:?}", plan.warnings);
}

#[test]
fn serves_the_intersection_of_hostnames() {
    let mut cluster = gateway(&[json!({"Hostname": "*.shop.test"})]);
    add_route(&mut cluster, "all", &[], &[to("api")]);
    add_route(&mut cluster, "some", &["A.shop.test", "shop.test", "myshop.test"], &[to("api")]);
    add_route(&mut cluster, "none", &["other.test"], &[to("api")]);
    let plan = plan(&cluster);
    let hosts = http(only_chain(&plan)).virtual_hosts.iter();
    let domains: Vec<String> = hosts.map(|host| host.domains.join(" ")).collect();
    assert_eq!(
        domains,
        [
            "*.shop.test *.shop.test:80",
            "a.shop.test a.shop.test:80 a.shop.test:* a.shop.test. a.shop.test.:*"
        ]
    );
    assert!(warns(&plan, "http-route \"none\" is not served"));
}

#[test]
fn weights_multiply_with_a_splitter_and_the_router_is_skipped() {
    let mut cluster = gateway(&[json!({})]);
    cluster.write_config_entry(&json!({"Kind": "service-splitter", "Name": "api", "Splits": [
        {"Weight": 90, "Service": "v1"}, {"Weight": 10, "Service": "v2"},
    ]}));
    cluster.write_config_entry(&json!({"Kind": "service-router", "Name": "api", "Routes": [
        {"Match": {"HTTP": {"PathPrefix": "/"}}, "Destination": {"Service": "unused"}},
    ]}));
    let weighted =
        |weight: i64| json!({"Services": [{"Name": "api", "Weight": weight}, {"Name": "docs"}]});
    add_route(&mut cluster, "split", &[], &[weighted(3), weighted(i64::MAX)]);
    let plan = plan(&cluster);
    assert_eq!(shares(&plan, &routes(&plan)[0]), [("v1", 6750), ("v2", 750), ("docs", 2500)]);
    assert_eq!(shares(&plan, &routes(&plan)[1]), [("v1", 9000), ("v2", 1000), ("docs", 1)]);
    assert_eq!(plan.clusters.len(), 3);
    assert!(warns(&plan, "skips the service-router of api"));

    let plan = plan_with_rules(&cluster, "mesh = \"read\"\nservice \"docs\" { policy = \"read\" }");
    assert_eq!(shares(&plan, &routes(&plan)[0]), [("api", 7500), ("docs", 2500)]);
    assert_eq!(plan.endpoints_queries().len(), 1);
    assert!(warns(&plan, "api is not served: the gateway's token needs service:read"));
}

#[test]
fn applies_the_filters_of_backends_and_empty_matches() {
    let mut cluster = gateway(&[json!({})]);
    let backend = json!({
        "Name": "api", "Filters": {"RetryFilter": {"NumRetries": 3}},
        "ResponseFilters": {"Headers": [{"Remove": ["x"]}]},
    });
    let empty = json!([{"Headers": [{"Match": "exact", "Name": "x"}]}]);
    let rules = [
        json!({"Matches": empty, "Services": [backend]}),
        json!({"Services": [backend, {"Name": "docs"}]}),
    ];
    add_route(&mut cluster, "route", &[], &rules);
    let plan = plan(&cluster);
    let [only, several] = routes(&plan) else { panic!("{plan:?}") };
    assert_eq!(&*only.matching.header[0].regex, "^$");
    assert_eq!((only.num_retries, only.response_headers.remove.len()), (3, 1));
    let removed = several.clusters.iter().map(|it| it.response_headers.remove.len());
    assert_eq!(removed.collect::<Vec<_>>(), [1, 0]);
    assert!(warns(&plan, "Rules[1] of http-route \"route\" ignores the RetryFilter"));
}

#[test]
fn keys_and_routes_reach_only_an_envoy_with_mesh_read() {
    let mut cluster = gateway(&[json!({"TLS": {"Certificates": [{"Name": "shop"}]}})]);
    add_route(&mut cluster, "route", &[], &[to("private")]);
    let permitted = plan_with_rules(&cluster, "mesh = \"read\"");
    assert!(json!(permitted).to_string().contains(KEY));
    assert!(!format!("{permitted:?}").contains(KEY));

    let built_in = PlanQuery { implementation: Implementation::BuiltIn, ..plan_query("gw") };
    for (plan, reason) in [
        (plan_with_rules(&cluster, "service_prefix \"\" { policy = \"write\" }"), "mesh:read"),
        (planner::plan(&cluster.reader(), &built_in).unwrap(), "-gateway=api"),
    ] {
        assert_closed(&plan, reason);
        let text = json!(plan).to_string();
        assert!(!text.contains(KEY) && !text.contains("private"), "{text}");
    }
}

#[test]
fn another_partition_neither_adds_routes_nor_reveals_its_keys() {
    let mut cluster =
        gateway(&[json!({"TLS": {"Certificates": [{"Name": "shop", "Partition": "team"}]}})]);
    cluster.apply(&json!({"PartitionPut": {"partition": {"Name": "team"}, "create": true}}));
    let team = Tenancy::of_partition("team");
    cluster.write_config_entry_in(&team, &certificate());
    let route = json!({
        "Kind": "http-route", "Name": "foreign", "Parents": [{"Name": "gw", "Partition": "default"}],
        "Rules": [{"Services": [{"Name": "api", "Partition": "default"}]}],
    });
    cluster.write_config_entry_in(&team, &route);
    assert!(http(only_chain(&plan(&cluster))).virtual_hosts.is_empty());
    assert_closed(&plan_with_rules(&cluster, "mesh = \"read\""), "mesh:read in the partition");
}

#[test]
fn port_closes_if_its_protection_cannot_be_applied() {
    let tls = |name: &str| json!({"TLS": {"Certificates": [{"Name": name}]}});
    for (listeners, reason) in [
        (vec![tls("absent")], "inline-certificate \"absent\" does not exist"),
        (vec![json!({}), tls("shop")], "not their TLS settings"),
        (vec![json!({"Protocol": "tcp", "Default": jwt("sso", &[])})], "cannot verify JWTs"),
        (vec![json!({"Protocol": "tcp"})], "it has no route"),
    ] {
        assert_closed(&plan(&gateway(&listeners)), reason);
    }
    let plan = plan(&gateway(&[json!({"TLS": {"MinVersion": "TLSv1_3"}})]));
    assert!(matches!(only_chain(&plan).tls, Some(DownstreamTls::Server { .. })));
}

#[test]
fn override_precedes_the_rule_and_the_rule_precedes_the_default_for_each_claim() {
    let protected = json!({
        "Default": jwt("sso", &[("role", "user"), ("team", "shop")]),
        "Override": jwt("sso", &[("site", "eu")]),
    });
    let mut cluster = gateway(&[protected]);
    let mut admin = to("api");
    admin["Filters"] = jwt("sso", &[("role", "admin"), ("site", "us")]);
    add_route(&mut cluster, "route", &[], &[admin, to("api")]);
    let values = |route: &Route| {
        let claims = route.jwt.iter().flat_map(|it| &it.providers).flat_map(|it| &it.verify_claims);
        claims.map(|claim| &*claim.value).collect::<Vec<_>>().join(" ")
    };
    let found: Vec<String> = routes(&plan(&cluster)).iter().map(values).collect();
    assert_eq!(found, ["admin eu shop eu", "user shop eu"]);

    // Another listener on the same port offers no way around a policy.
    let mut cluster = gateway(&[json!({}), json!({"Default": jwt("sso", &[("role", "user")])})]);
    add_route(&mut cluster, "route", &[], &[to("api")]);
    assert_eq!(values(&routes(&plan(&cluster))[0]), "user");
}

#[test]
fn rule_whose_jwt_cannot_be_enforced_fails_instead_of_falling_through() {
    for (service, filters) in
        [("api", jwt("absent", &[])), ("api", json!({"JWT": {}})), ("db", jwt("sso", &[]))]
    {
        let mut cluster = gateway(&[json!({})]);
        add_route(
            &mut cluster,
            "admin",
            &[],
            &[json!({"Services": [{"Name": service}], "Filters": filters})],
        );
        add_route(&mut cluster, "public", &[], &[to("api")]);
        let plan = plan(&cluster);
        let failures: Vec<bool> = routes(&plan).iter().map(|it| it.failure.is_some()).collect();
        assert_eq!(failures, [true, false], "{filters}");
        assert!(warns(&plan, "Rules[0] of http-route \"admin\" gives 503"));
    }
}

#[test]
fn deep_claim_fails_only_its_rule_if_another_rule_has_the_same_provider() {
    let rule = |segments: usize| {
        let mut filters = jwt("sso", &[("role", "admin")]);
        filters["JWT"]["Providers"][0]["VerifyClaims"][0]["Path"] = json!(vec!["a"; segments]);
        json!({"Services": [{"Name": "api"}], "Filters": filters})
    };
    let mut cluster = gateway(&[json!({})]);
    add_route(&mut cluster, "shop", &[], &[rule(16), rule(17)]);
    let plan = plan(&cluster);
    let failures: Vec<bool> = routes(&plan).iter().map(|it| it.failure.is_some()).collect();
    assert_eq!(failures, [false, true]);
    assert!(warns(&plan, "use at most 16 segments"));
}

#[test]
fn size_of_the_routes_is_limited() {
    let mut cluster = gateway(&[json!({})]);
    let hostnames: Vec<String> = (0..400).map(|index| format!("h{index}.test")).collect();
    let hostnames: Vec<&str> = hostnames.iter().map(String::as_str).collect();
    let mut rule = to("api");
    rule["Filters"] = json!({"Headers": [{"Set": {"x": "y".repeat(100_000)}}]});
    add_route(&mut cluster, "large", &hostnames, &[rule]);
    add_route(&mut cluster, "small", &[], &[to("docs")]);
    let limited = plan(&cluster);
    assert!(warns(&limited, "exceed 32 MiB at Rules[0] of http-route \"large\""));
    assert_eq!(send(&limited, "GET /", "h1.test"), "503");
    assert_eq!(send(&limited, "GET /", "other.test"), "docs /");

    // Failing routes count too.
    let long = prefix(&"/a".repeat(50_000), "api", "");
    add_route(&mut cluster, "large", &hostnames, &[long]);
    assert_closed(&plan(&cluster), "exceed 32 MiB at Rules[0] of http-route \"large\"");
}

fn prefix(path: &str, service: &str, rewrite: &str) -> Value {
    json!({
        "Matches": [{"Path": {"Value": path}}], "Services": [{"Name": service}],
        "Filters": {"URLRewrite": {"Path": rewrite}},
    })
}

/// Returns the backend that gets a request and the path that it sees, or else the status.
fn send(plan: &Plan, line: &str, host: &str) -> String {
    let (method, path) = line.split_once(' ').unwrap();
    let request = http::Request::builder().method(method).uri(path).header("host", host);
    let (mut head, ()) = request.body(()).unwrap().into_parts();
    let router = Router::new(http(only_chain(plan)));
    let Some(route) = router.route(&head) else { return "404".into() };
    let Some(destination) = route.destination(|| 0) else { return "503".into() };
    route.rewrite_path(&mut head).unwrap();
    format!("{} {}", plan.clusters[&destination.cluster].description, head.uri)
}

#[track_caller]
fn assert_requests(plan: &Plan, cases: &[(&str, &str)]) {
    let found: Vec<String> = cases.iter().map(|(line, _)| send(plan, line, "any.test")).collect();
    assert_eq!(found, cases.iter().map(|case| case.1).collect::<Vec<_>>());
}

#[test]
fn faulty_backend_fails_only_its_own_requests() {
    let mut cluster = gateway(&[json!({})]);
    add_route(&mut cluster, "site", &[], &[to("site")]);
    add_route(&mut cluster, "shop", &[], &[prefix("/rpc", "rpc", ""), prefix("/shop", "shop", "")]);
    add_route(&mut cluster, "rejected", &[], &[prefix("/db", "db", "")]);
    let mut weighted = prefix("/both", "", "");
    weighted["Services"] = json!([{"Name": "db"}, {"Name": "shop"}]);
    add_route(&mut cluster, "weighted", &[], &[weighted]);
    set_protocol(&mut cluster, "rpc", "grpc");
    let plan = plan(&cluster);
    assert_requests(
        &plan,
        &[
            ("GET /rpc", "503"),
            ("GET /shop", "shop /shop"),
            ("GET /db", "503"),
            ("GET /", "site /"),
        ],
    );
    assert!(warns(&plan, "rpc is not served: its protocol is grpc"));
    assert_eq!(shares(&plan, &routes(&plan)[1]), [("db", 5000), ("shop", 5000)]);
    assert!(plan.clusters.contains_key("unavailable~db"));
}

#[test]
fn rewrite_neither_doubles_nor_drops_a_slash() {
    let mut cluster = gateway(&[json!({})]);
    let rules = [prefix("/v1", "api", "/"), prefix("/svc/", "api", "/api/svc")];
    add_route(&mut cluster, "route", &[], &rules);
    assert_requests(
        &plan(&cluster),
        &[
            ("GET /v1/count?a", "api /count?a"),
            ("GET /v1/", "api /"),
            ("GET /v1", "api /"),
            ("GET /svc/version", "api /api/svc/version"),
        ],
    );
}

#[test]
fn router_of_an_only_backend_sees_the_rewritten_path() {
    let mut cluster = gateway(&[json!({})]);
    let route = |matching: Value, service: &str, rewrite: &str| {
        let destination = json!({"Service": service, "PrefixRewrite": rewrite});
        json!({"Match": {"HTTP": matching}, "Destination": destination})
    };
    let router = [
        route(json!({"PathPrefix": "/admin", "CaseInsensitive": true}), "admin", "/"),
        route(json!({"PathExact": "/status"}), "status", ""),
        route(json!({"PathRegex": ".*[.]png"}), "images", ""),
        route(json!({"Methods": ["POST"]}), "writer", ""),
    ];
    cluster.write_config_entry(&json!({"Kind": "service-router", "Name": "api", "Routes": router}));
    let mut protected = prefix("/v1", "api", "/");
    protected["Filters"]["JWT"] = jwt("sso", &[])["JWT"].clone();
    let rules = [protected, prefix("/admin/x", "api", ""), prefix("/raw", "api", "")];
    add_route(&mut cluster, "route", &[], &rules);
    let plan = plan(&cluster);
    assert_requests(
        &plan,
        &[
            ("GET /v1/Admin/users", "admin /users"),
            ("GET /V1/admin/users", "404"),
            ("GET /v1/status", "status /status"),
            ("GET /v1/status/x", "api /status/x"),
            ("POST /v1/orders", "writer /orders"),
            ("GET /admin/x/y", "admin /x/y"),
            ("GET /admin/y", "404"),
            ("GET /raw/a.png", "images /raw/a.png"),
            ("GET /other/a.png", "404"),
            ("POST /other", "404"),
        ],
    );
    assert!(warns(&plan, "Rules[0] of http-route \"route\" skips Routes[2]"));
    let rewritten =
        routes(&plan).iter().filter(|it| json!(it.matching).to_string().contains("/v1"));
    assert_eq!(rewritten.map(|route| route.jwt.len()).collect::<Vec<_>>(), [1; 6]);
}

#[test]
fn caller_cannot_choose_a_route_with_a_header_that_the_rule_removes() {
    let mut cluster = gateway(&[json!({})]);
    let matching = json!({"HTTP": {"Header": [{"Name": "x-role", "Exact": "admin"}]}});
    let router = [json!({"Match": matching, "Destination": {"Service": "admin"}})];
    cluster.write_config_entry(&json!({"Kind": "service-router", "Name": "api", "Routes": router}));
    let mut public = prefix("/public", "api", "");
    public["Filters"]["Headers"] = json!([{"Remove": ["X-Role"]}]);
    add_route(&mut cluster, "route", &[], &[public, prefix("/internal", "api", "")]);
    let plan = plan(&cluster);
    assert!(warns(&plan, "Rules[0] of http-route \"route\" skips Routes[0]"));
    let by_header = routes(&plan).iter().filter(|it| !it.matching.header.is_empty());
    let prefixes: Vec<_> = by_header.map(|it| it.matching.path_prefix.to_string()).collect();
    assert_eq!(prefixes, ["/internal"]);
}
