//! Tests of completeness, sharing and coalescing, with feeds that the test fills.

use mesh::{
    DefaultPolicy, Trust,
    plan::{
        Cluster, Discovery, Endpoint, Endpoints, EndpointsQuery, Health, Identity, Leaf, ProxyKind,
        UpstreamError, UpstreamTls,
    },
    planner::ProxyRef,
};
use model::{Caller, Scope, Secret, Tenancy, intention::Service};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::configs::feed::Feeds;

struct Fixture {
    feeds: Arc<Feeds>,
    started: Arc<Mutex<Vec<Arc<Feed>>>>,
    now: Instant,
}

fn plan_query(proxy: &str) -> PlanQuery {
    let tenancy = Tenancy::default();
    let node = "n".into();
    let id = proxy.into();
    let default = DefaultPolicy::Explicit(false);
    PlanQuery::new(ProxyRef::Registered { tenancy, node, id }, "dc1".into(), default)
}

fn query(service: &str) -> EndpointsQuery {
    let scope = Scope::default();
    let namespace = "default".into();
    EndpointsQuery::LocalGateways { scope, namespace, name: service.into() }
}

fn identity(service: &str) -> Identity {
    Identity::Service(Service::in_default_tenancy(service))
}

/// Returns a plan with a cluster for each pair of upstream and client identity.
pub(in crate::configs) fn plan(upstreams: &[(&str, &str)]) -> Plan {
    let cluster = |(upstream, client): &(&str, &str)| {
        let mut cluster = Cluster::new((*upstream).into(), Discovery::Query(query(upstream)));
        let (peer, sni, spiffe_ids) = Default::default();
        cluster.tls =
            Some(UpstreamTls::Mutual { identity: identity(client), peer, sni, spiffe_ids });
        (cluster.description.clone(), cluster)
    };
    Plan {
        kind: ProxyKind::Sidecar,
        service: "web".into(),
        tenancy: Tenancy::default(),
        datacenter: "dc1".into(),
        trust: Trust::default(),
        tls: Default::default(),
        listeners: Vec::new(),
        clusters: upstreams.iter().map(cluster).collect(),
        access_logs: Default::default(),
        extensions: Vec::new(),
        destinations: None,
        tunnels: None,
        warnings: Vec::new(),
    }
}

impl Fixture {
    fn new() -> Self {
        let started = Arc::<Mutex<Vec<_>>>::default();
        let list = Arc::clone(&started);
        let feeds = Feeds::new(CancellationToken::new(), move |feed| list.lock().push(feed));
        Self { feeds, started, now: Instant::now() }
    }

    fn proxy(&self, id: &str, token: &str) -> Assembly {
        let caller = Caller::Client(Some(Secret::new(token.into())));
        let mut assembly = Assembly::new(self.feeds.subscriber(caller));
        assembly.set_query(plan_query(id));
        assembly
    }

    fn running(&self, topic: &Topic) -> Vec<Arc<Feed>> {
        let is_running = |feed: &&Arc<Feed>| feed.topic() == topic && !feed.stop.is_cancelled();
        self.started.lock().iter().filter(is_running).cloned().collect()
    }

    fn publish(&self, topic: &Topic, value: &Value) {
        let feeds = self.running(topic);
        assert!(!feeds.is_empty(), "no feed follows {topic:?}");
        for feed in feeds {
            feed.publish(value.clone());
        }
    }

    fn set_plan(&self, proxy: &str, upstreams: &[(&str, &str)]) {
        let topic = Topic::Plan(Box::new(plan_query(proxy)));
        self.publish(&topic, &Value::Plan(Ok(Arc::new(plan(upstreams)))));
    }

    fn set_port(&self, service: &str, port: u16) {
        let endpoint = Endpoint {
            address: "h".into(),
            port,
            weight: 1,
            health: Health::Healthy,
            locality: None,
        };
        let endpoints = Arc::new(Endpoints::new(vec![endpoint].into(), None));
        self.publish(&Topic::Endpoints(query(service)), &Value::Endpoints(endpoints));
    }

    fn sign(&self, service: &str) {
        let leaf = Arc::new(Leaf { chain_pem: service.into(), key_pem: Secret::default() });
        self.publish(&Topic::Leaf(identity(service)), &Value::Leaf(Some(leaf)));
    }

    /// Summarizes the next update as its plan, ports and leaves.
    fn collect(&self, assembly: &mut Assembly) -> String {
        let Some(update) = assembly.collect(self.now).unwrap() else { return String::new() };
        let ports = update
            .endpoints
            .iter()
            .map(|(_, found)| found.endpoints.first().unwrap().port.to_string());
        let leaves = update.leaves.iter().map(|(_, leaf)| match leaf {
            Some(leaf) => leaf.chain_pem.clone(),
            None => "unsigned".into(),
        });
        let plan = update.plan.iter().map(|_| "plan".to_owned());
        plan.chain(ports).chain(leaves).collect::<Vec<_>>().join(" ")
    }

    /// Returns a proxy that has received a plan with one upstream.
    fn running_proxy(&self, id: &str, token: &str, upstream: &str) -> Assembly {
        let mut assembly = self.proxy(id, token);
        self.set_plan(id, &[(upstream, "web")]);
        let early = self.collect(&mut assembly);
        self.set_port(upstream, 1);
        self.sign("web");
        assert_eq!(early + &self.collect(&mut assembly), "plan 1 web");
        assembly
    }
}

#[test]
fn delivers_nothing_until_the_first_plan_is_complete() {
    let mut fixture = Fixture::new();
    let mut proxy = fixture.proxy("p", "t");
    assert_eq!(fixture.collect(&mut proxy), "");
    fixture.set_plan("p", &[("db", "web")]);
    assert_eq!(fixture.collect(&mut proxy), "");
    fixture.set_port("db", 1);
    fixture.now += Duration::from_secs(3_600);
    assert_eq!(fixture.collect(&mut proxy), "");
    assert!(proxy.is_incomplete() && proxy.awaited().contains("certificate of service web"));
    fixture.sign("web");
    assert_eq!(fixture.collect(&mut proxy), "plan 1 web");
    assert!(!proxy.is_incomplete());
}

#[test]
fn the_current_plan_stays_fresh_while_the_next_is_incomplete() {
    let fixture = Fixture::new();
    let mut proxy = fixture.running_proxy("p", "t", "db");
    fixture.set_plan("p", &[("cache", "web")]);
    fixture.set_port("db", 2);
    assert_eq!(fixture.collect(&mut proxy), "2");
    fixture.set_port("cache", 3);
    assert_eq!(fixture.collect(&mut proxy), "plan 3");
    assert!(fixture.running(&Topic::Endpoints(query("db"))).is_empty());
}

#[test]
fn an_additional_leaf_delays_a_plan_briefly_but_a_replacement_is_awaited() {
    let mut fixture = Fixture::new();
    let mut proxy = fixture.running_proxy("p", "t", "db");
    fixture.set_plan("p", &[("db", "web"), ("cache", "api")]);
    assert_eq!(fixture.collect(&mut proxy), "");
    fixture.set_port("cache", 3);
    fixture.now = proxy.deadline(fixture.now).unwrap();
    assert_eq!(fixture.collect(&mut proxy), "plan 3 unsigned");
    fixture.sign("api");
    assert_eq!(fixture.collect(&mut proxy), "api");

    fixture.set_plan("p", &[("db", "renamed")]);
    assert_eq!(fixture.collect(&mut proxy), "");
    fixture.now += Duration::from_secs(3_600);
    assert_eq!(fixture.collect(&mut proxy), "");
    fixture.sign("renamed");
    assert_eq!(fixture.collect(&mut proxy), "plan renamed");
}

#[test]
fn a_change_reaches_only_its_users_and_coalesces() {
    let fixture = Fixture::new();
    let mut users = [("a", "t"), ("b", "t"), ("c", "other token")]
        .map(|(id, token)| fixture.running_proxy(id, token, "db"));
    let bystander = fixture.running_proxy("d", "t", "cache");
    let db = Topic::Endpoints(query("db"));
    assert_eq!(fixture.running(&db).len(), 2, "one feed for each token");
    (2..100).for_each(|port| fixture.set_port("db", port));
    assert_eq!(users.each_mut().map(|user| fixture.collect(user)), ["99"; 3]);
    assert!(bystander.subscriber().take_changed().is_empty());
    fixture.set_port("db", 99);
    assert_eq!(fixture.collect(&mut users[0]), "");
    drop(users);
    assert!(fixture.running(&db).is_empty());
}

#[test]
fn a_denial_is_reported_even_while_a_plan_is_incomplete() {
    let fixture = Fixture::new();
    let mut proxy = fixture.running_proxy("p", "t", "db");
    fixture.set_plan("p", &[("cache", "web")]);
    assert_eq!(fixture.collect(&mut proxy), "");
    let denial = StreamError::Denied("no".into());
    fixture.publish(&Topic::Plan(Box::new(plan_query("p"))), &Value::Plan(Err(denial.clone())));
    assert_eq!(proxy.collect(fixture.now), Err(denial));
}

#[test]
fn a_mesh_gateway_learns_of_the_outage_of_an_export_after_a_delay() {
    let scope = Scope::default();
    let namespace = "default".into();
    let name = "db".into();
    let query =
        EndpointsQuery::Connect { scope, namespace, name, filter: "".into(), only_passing: false };
    let set_error = |fixture: &Fixture, port: u16, error: Option<UpstreamError>| {
        let endpoint = Endpoint {
            address: "h".into(),
            port,
            weight: 1,
            health: Health::Healthy,
            locality: None,
        };
        let endpoints = Arc::new(Endpoints::new(vec![endpoint].into(), error));
        fixture.publish(&Topic::Endpoints(query.clone()), &Value::Endpoints(endpoints));
    };
    for (kind, members, error, is_delayed) in [
        (ProxyKind::MeshGateway, ["other", "db"], UpstreamError::Unhealthy, true),
        (ProxyKind::MeshGateway, ["db", "other"], UpstreamError::Unhealthy, false),
        (ProxyKind::MeshGateway, ["other", "db"], UpstreamError::FilteredByAcls, false),
        (ProxyKind::Sidecar, ["other", "db"], UpstreamError::Unhealthy, false),
    ] {
        let mut fixture = Fixture::new();
        let mut proxy = fixture.proxy("p", "t");
        let clusters = [
            ("db", Discovery::Query(query.clone())),
            ("both", Discovery::Failover(members.map(Into::into).into())),
        ];
        let clusters = clusters.map(|(name, from)| (name.into(), Cluster::new(name.into(), from)));
        let plan = Plan { kind, clusters: clusters.into(), ..plan(&[]) };
        fixture.publish(&Topic::Plan(Box::new(plan_query("p"))), &Value::Plan(Ok(Arc::new(plan))));
        assert_eq!(fixture.collect(&mut proxy), "");
        set_error(&fixture, 1, Some(error));
        assert_eq!(fixture.collect(&mut proxy), "plan 1", "the first value never waits");
        set_error(&fixture, 2, Some(error));
        assert_eq!(fixture.collect(&mut proxy), if is_delayed { "" } else { "2" });
        set_error(&fixture, 3, None);
        assert_eq!((&*fixture.collect(&mut proxy), proxy.deadline(fixture.now)), ("3", None));
        if is_delayed {
            set_error(&fixture, 4, Some(error));
            assert_eq!(fixture.collect(&mut proxy), "");
            fixture.now = proxy.deadline(fixture.now).unwrap();
            assert_eq!(fixture.collect(&mut proxy), "4");
        }
    }
}

#[test]
fn tokens_share_endpoints_only_while_their_permissions_are_equal() {
    let fixture = Fixture::new();
    let topic = Topic::Endpoints(query("db"));
    let [equal, other] = ["a", "b"].map(|node| Arc::new(Authorizer::recovery(node)));
    let [mut first, mut second] = ["first", "second"].map(|id| fixture.running_proxy(id, id, "db"));
    first.set_authorizer(Some(Arc::clone(&equal)));
    fixture.set_port("db", 2);
    second.set_authorizer(Some(equal));
    assert_eq!([fixture.collect(&mut first), fixture.collect(&mut second)], ["2", "2"]);
    assert_eq!(fixture.running(&topic).len(), 1);
    assert_eq!(fixture.running(&Topic::Leaf(identity("web"))).len(), 2);

    // Neither the current plan nor the next gets what was read with the former permissions.
    fixture.set_plan("first", &[("db", "web"), ("cache", "web")]);
    assert_eq!(fixture.collect(&mut first), "");
    fixture.set_port("db", 3);
    fixture.set_port("cache", 4);
    first.set_authorizer(Some(other));
    assert_eq!([fixture.collect(&mut first), fixture.collect(&mut second)], ["", "3"]);
    fixture.set_port("cache", 5);
    assert_eq!(fixture.collect(&mut first), "plan 5");
    drop(second);
    assert_eq!(fixture.running(&topic).len(), 1);
}

#[test]
fn only_a_resumed_proxy_gets_plans_before_its_certificate() {
    let mut fixture = Fixture::new();
    let [mut new, mut resumed] = ["a", "b"].map(|token| fixture.proxy("web", token));
    resumed.is_resumed = true;
    fixture.set_plan("web", &[("db", "web")]);
    assert_eq!([fixture.collect(&mut new), fixture.collect(&mut resumed)], ["", ""]);
    fixture.set_port("db", 1);
    fixture.now = resumed.deadline(fixture.now).unwrap();
    assert_eq!([fixture.collect(&mut new), fixture.collect(&mut resumed)], ["", "plan 1"]);
    assert!(resumed.is_stalled());
    assert!(resumed.is_incomplete() && resumed.awaited().contains("certificate"));
    fixture.sign("web");
    assert_eq!([fixture.collect(&mut new), fixture.collect(&mut resumed)], ["plan 1 web", "web"]);
    assert!(!resumed.is_incomplete() && !resumed.is_stalled());
}

#[test]
fn removed_hosts_complete_the_first_update_and_later_follow_the_endpoints() {
    let mut fixture = Fixture::new();
    let mut proxy = fixture.proxy("p", "t");
    proxy.follows_removals = true;
    let set_index = |fixture: &Fixture, index| {
        let hosts = Arc::new(mesh::plan::RemovedHosts { index, ..Default::default() });
        fixture.publish(&Topic::RemovedHosts("default".into()), &Value::RemovedHosts(hosts));
    };
    let index = |proxy: &mut Assembly, now| Some(proxy.collect(now).unwrap()?.removed_hosts?.index);
    fixture.set_plan("p", &[]);
    assert_eq!(fixture.collect(&mut proxy), "");
    set_index(&fixture, 1);
    assert_eq!(index(&mut proxy, fixture.now), Some(1));
    set_index(&fixture, 2);
    assert_eq!(index(&mut proxy, fixture.now), None);
    fixture.now = proxy.deadline(fixture.now).unwrap();
    assert_eq!(index(&mut proxy, fixture.now), Some(2));
}
