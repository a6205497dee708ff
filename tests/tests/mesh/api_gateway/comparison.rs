//! Sends generated requests through generated routes, on our API gateway and on Consul's.
//! `DIFFERENTIAL_SEED` selects another run.

use std::collections::{BTreeMap, BTreeSet};

use product_tests::mesh::{self, ClusterSpec, MeshCluster, Proxy, RunningProxy, ServiceSpec};
use product_tests::random::Random;
use product_tests::scratch::Scratch;
use product_tests::{binary, ports};
use serde_json::{Value, json};

use super::{REGISTER, rule, start_gateway, write_listeners};
use crate::backend::HttpBackend;
use crate::call::{HttpCall, marker};

/// The hostname of each listener. All of them serve the first of [`HOSTS`].
const LISTENERS: [&str; 4] = ["", "", "*.example", "a.example"];
const HOSTS: [&str; 4] = ["a.example", "b.example", "c.b.example", "other.test"];
const PATHS: [&str; 6] = ["/", "/a", "/ab", "/a/b", "/b/a/", "/a/b/c"];
const METHODS: [&str; 2] = ["GET", "DELETE"];
const NAMES: [&str; 2] = ["t-one", "t-two"];
const VALUES: [&str; 3] = ["x", "xy", "yx"];
/// Two applications, and a redirect to the second.
const SERVICES: [&str; 3] = ["api", "docs", "alias"];
const ROUTES_PER_LISTENER: usize = 4;
const REQUESTS: usize = 1000;

struct Generator(Random);

impl Generator {
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.0.below(choices.len() as u64) as usize]
    }

    fn one_in(&mut self, count: u64) -> bool {
        self.0.below(count) == 0
    }

    fn conditions(&mut self, kinds: &[&str]) -> Vec<Value> {
        let mut conditions = Vec::new();
        for name in NAMES {
            let kind = self.pick(kinds);
            let value = if kind == "regex" { "x.*" } else { self.pick(&VALUES) };
            conditions.extend(
                self.one_in(4).then(|| json!({"Match": kind, "Name": name, "Value": value})),
            );
        }
        conditions
    }

    /// Returns a match whose rank is not yet `taken`, because Consul orders equal ones at random.
    fn matching(&mut self, taken: &mut BTreeSet<[usize; 3]>) -> Value {
        loop {
            let kind = self.pick(&["prefix", "prefix", "exact", "regex"]);
            let path = format!("{}{}", self.pick(&PATHS), if kind == "regex" { ".+" } else { "" });
            let headers = self.conditions(&["exact", "prefix", "suffix", "regex", "present"]);
            let query = self.conditions(&["exact", "regex", "present"]);
            let method = if self.one_in(4) { self.pick(&METHODS) } else { "" };
            if taken.insert([path.len(), headers.len(), query.len()]) {
                let path = json!({"Match": kind, "Value": path});
                return json!({"Path": path, "Headers": headers, "Query": query, "Method": method});
            }
        }
    }

    /// Returns the filters of a rule or backend. Their values tell which rule a request matched.
    fn filters(&mut self) -> Value {
        let [request, response] = [(); 2].map(|()| {
            let name = self.pick(&NAMES);
            match self.pick(&["Add", "Set", "Remove"]) {
                "Remove" => json!([{"Remove": [name]}]),
                action => json!([{action: {name: self.0.next_name()}}]),
            }
        });
        let rewrite = self.one_in(3).then(|| json!({"Path": self.pick(&PATHS)}));
        json!({"Filters": {"Headers": request, "URLRewrite": rewrite}, "ResponseFilters": {"Headers": response}})
    }

    fn route(&mut self, listener: usize, index: usize, taken: &mut BTreeSet<[usize; 3]>) -> Value {
        let mut rules = Vec::new();
        for count in [1, 1, 2] {
            let mut backend = self.filters();
            backend["Name"] = json!(self.pick(&SERVICES));
            let mut generated = self.filters();
            generated["Services"] = json!([backend]);
            generated["Matches"] = (0..count).map(|_| self.matching(taken)).collect();
            keep_comparable_rewrite(&mut generated);
            rules.push(generated);
        }
        rules.extend(SERVICES.map(|service| rule(&readiness_path(index, service), service)));
        let hostnames =
            if index == 0 { Vec::new() } else { vec![HOSTS[0], self.pick(&HOSTS[1..])] };
        json!({
            "Kind": "http-route", "Name": format!("route-{listener}-{index}"),
            "Parents": [{"Name": "edge", "SectionName": format!("l{listener}")}],
            "Hostnames": hostnames, "Rules": rules,
        })
    }

    fn request(&mut self) -> HttpCall {
        let [one, two] = NAMES.map(|name| {
            if self.one_in(3) {
                "other".to_owned()
            } else {
                format!("{name}={}", self.pick(&VALUES))
            }
        });
        let path = format!("{}{}?{one}&{two}", self.pick(&PATHS), self.pick(&["", "", "z"]));
        let host = if self.one_in(5) { "unlisted.example" } else { self.pick(&HOSTS) };
        let mut request = HttpCall::new(self.pick(&METHODS), &path).header("host", host);
        for name in NAMES {
            if !self.one_in(3) {
                request = request.header(name, self.pick(&VALUES));
            }
        }
        request
    }
}

/// Removes the rewrites at which Consul doubles or drops a slash, which is a listed difference.
fn keep_comparable_rewrite(rule: &mut Value) {
    let ends_in_slash = |path: &Value| path.as_str().map(|it| it.ends_with('/'));
    let paths = rule["Matches"].as_array().unwrap().iter().map(|it| &it["Path"]);
    let prefixes: Vec<_> =
        paths.filter(|it| it["Match"] == "prefix").map(|it| ends_in_slash(&it["Value"])).collect();
    for pointer in ["/Filters/URLRewrite", "/Services/0/Filters/URLRewrite"] {
        let rewrite = rule.pointer_mut(pointer).unwrap();
        let own = ends_in_slash(&rewrite["Path"]);
        if prefixes.iter().any(|prefix| *prefix != own) {
            *rewrite = Value::Null;
        }
    }
}

fn readiness_path(route: usize, service: &str) -> String {
    format!("/ready/{route}/{service}")
}

struct Deployment {
    ports: [u16; 4],
    backends: [HttpBackend; 2],
    _proxies: Vec<RunningProxy>,
    _cluster: MeshCluster,
}

impl Deployment {
    fn start(cluster: MeshCluster, routes: &[Value]) -> Self {
        cluster.write_config(
            &json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}),
        );
        cluster.write_config(
            &json!({"Kind": "service-resolver", "Name": "alias", "Redirect": {"Service": "docs"}}),
        );
        let mut proxies = Vec::new();
        let backends = ["api", "docs"].map(|name| {
            let backend = HttpBackend::start(name);
            let service = cluster.register(ServiceSpec::new(name, backend.port));
            proxies.push(cluster.start_sidecar(&service, Proxy::Envoy));
            backend
        });
        let ports = LISTENERS.map(|_| ports::free_port());
        let listeners = LISTENERS.iter().zip(ports).enumerate().map(|(index, (hostname, port))| {
            json!({"Name": format!("l{index}"), "Hostname": hostname, "Port": port, "Protocol": "http"})
        });
        write_listeners(&cluster, &listeners.collect());
        for route in routes {
            cluster.write_config(route);
            let path = format!("/v1/config/http-route/{}", route["Name"].as_str().unwrap());
            cluster.wait_for(&path, |entry| {
                entry["Status"].to_string().contains("successfully bound")
            });
        }
        proxies.push(start_gateway(&cluster, &REGISTER));
        Self { ports, backends, _proxies: proxies, _cluster: cluster }
    }

    fn wait_until_ready(&self) {
        for (port, hostname) in self.ports.into_iter().zip(LISTENERS) {
            for index in 0..ROUTES_PER_LISTENER {
                let host =
                    if index == 0 && hostname != HOSTS[0] { "unlisted.example" } else { HOSTS[0] };
                for (service, backend) in SERVICES.into_iter().zip(["api", "docs", "docs"]) {
                    let request =
                        HttpCall::get(&readiness_path(index, service)).header("host", host);
                    mesh::wait_eq(&format!("{request:?}"), backend, || {
                        Ok(request.send(port)?.body)
                    });
                }
            }
        }
    }

    /// Returns what the client and the backend see of a request.
    fn observe(&self, listener: usize, request: &HttpCall) -> Value {
        let text = marker();
        let response =
            request.clone().header("x-marker", &text).send(self.ports[listener]).unwrap();
        let own = |headers: &BTreeMap<String, String>| NAMES.map(|name| headers.get(name).cloned());
        let received = self.backends.iter().find_map(|backend| backend.find(&text));
        let received = received.map(|it| json!([it.path, it.headers["host"], own(&it.headers)]));
        json!([response.status, response.body, own(&response.headers), received])
    }
}

#[test]
#[ignore = "release: consul"]
fn generated_routes_give_the_same_responses_as_consul() {
    let seed = std::env::var("DIFFERENTIAL_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut generator = Generator(Random::seeded(seed));
    let mut routes = Vec::new();
    for listener in 0..LISTENERS.len() {
        let mut taken = BTreeSet::new();
        routes.extend((0..ROUTES_PER_LISTENER).map(|it| generator.route(listener, it, &mut taken)));
    }
    let scratch = Scratch::new("api-gateway-consul").unwrap();
    let consul = ClusterSpec::new("consul").with_binary(&binary::oracle());
    let consul = consul.with_hcl("disable_update_check = true");
    let deployments = [ClusterSpec::new("ours"), consul]
        .map(|spec| Deployment::start(spec.start(&scratch), &routes));
    deployments.iter().for_each(Deployment::wait_until_ready);

    let mut forwarded = 0;
    for listener in (0..LISTENERS.len()).cycle().take(REQUESTS) {
        let request = generator.request();
        let [ours, theirs] = deployments.each_ref().map(|it| it.observe(listener, &request));
        assert_eq!(ours, theirs, "DIFFERENTIAL_SEED={seed}, listener {listener}: {request:?}");
        forwarded += usize::from(ours[0] == 200);
    }
    assert!(forwarded > REQUESTS / 10, "only {forwarded} requests matched a rule");
}
