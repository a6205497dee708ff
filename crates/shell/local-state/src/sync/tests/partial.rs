//! Tests of partial syncs. Most run each sync themselves, which fixes the changes that it covers.

use model::{NodeService, Scope};
use rand::{Rng, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use super::*;
use crate::CatalogRows;

struct Driver {
    local: Local,
    catalog: TestCatalog,
    progress: Progress,
}

/// The requests that a catalog has received.
#[derive(Debug, PartialEq, Eq)]
struct Traffic {
    comparisons: usize,
    other_reads: usize,
    commands: usize,
    bytes: usize,
}

fn take_traffic(catalog: &TestCatalog) -> Traffic {
    Traffic {
        comparisons: catalog.comparisons.swap(0, Ordering::SeqCst),
        other_reads: catalog.other_reads.swap(0, Ordering::SeqCst),
        commands: catalog.applied.swap(0, Ordering::SeqCst),
        bytes: catalog.command_bytes.swap(0, Ordering::SeqCst),
    }
}

fn service(name: &str) -> Value {
    json!({"Name": name, "Port": 80, "Token": "valid", "Check": {"TTL": "1h", "Status": "passing"}})
}

fn sidecar(name: &str) -> Value {
    json!({"SidecarService": {"Token": "valid", "Check": {"AliasService": name}}})
}

impl Driver {
    fn new(catalog: TestCatalog) -> Self {
        let mut settings = settings();
        settings.checks.update_interval = Duration::ZERO;
        Self { local: Local::open(settings).unwrap(), catalog, progress: Progress::default() }
    }

    /// Starts with the passing and synced services `db` and `web`.
    async fn with_services() -> Self {
        let mut driver = Self::new(TestCatalog::default());
        driver.register(service("db")).await;
        driver.register(service("web")).await;
        driver.sync().await;
        driver
    }

    async fn register(&self, body: Value) {
        let options = RegisterOptions { source: Source::Api, replace_existing_checks: true };
        let definition = ServiceDefinition::decode(&body).unwrap();
        self.local.register_service(definition, options).await.unwrap();
    }

    async fn try_sync(&mut self, is_full: bool) -> bool {
        sync_once(&self.local, &self.catalog, &mut self.progress, is_full).await.is_ok()
    }

    async fn sync(&mut self) -> Traffic {
        take_traffic(&self.catalog);
        assert!(self.try_sync(false).await);
        take_traffic(&self.catalog)
    }

    fn rows(&self) -> CatalogRows {
        self.catalog.node_rows("alpha-node")
    }

    /// Removes an instance from the catalog, or the node if `service` is empty.
    fn remove_externally(&self, service: &str) {
        self.catalog.write(Command::Deregister(Deregistration {
            scope: Scope::default(),
            node: "alpha-node".into(),
            namespace: DEFAULT.into(),
            service_id: service.into(),
            check_id: "".into(),
        }));
    }

    fn write_externally(&self, node: Node, service: NodeService, checks: Vec<HealthCheck>) {
        let registration = Registration {
            scope: Scope::default(),
            node,
            skip_node_update: false,
            service: Some(service),
            checks,
        };
        self.catalog.write(Command::Register(registration)).into_result().unwrap();
    }

    /// Asserts that the commands of a full sync leave the catalog as it is.
    fn assert_in_sync(&self, context: &str) {
        let before = self.rows();
        let node = self.local.node();
        let (_, desired) = self.local.shared.with_registry(|state| state.desired_state(node));
        let plan = diff(&desired, &before);
        assert_eq!(plan.node, None, "{context}");
        for command in plan.commands {
            self.catalog.write(command).into_result().unwrap();
        }
        let after = self.rows();
        assert_eq!((before.services, before.checks), (after.services, after.checks), "{context}");
    }

    /// Makes one change, which has no effect if it names a row that does not exist.
    async fn change_randomly(&self, random: &mut StdRng, names: &[&str]) {
        let name = *names.choose(random).unwrap();
        let other = *names.choose(random).unwrap();
        let check = if random.random() { format!("service:{other}") } else { other.to_owned() };
        match random.random_range(0..10) {
            0..=2 => {
                let mut body = service(name);
                body["Tags"] = json!([other]);
                body["EnableTagOverride"] = json!(random.random_bool(0.3));
                body["Check"]["CheckID"] = json!(check);
                if random.random_bool(0.2) {
                    body["Connect"] = sidecar(name);
                }
                self.register(body).await;
            }
            3 => drop(self.local.deregister_service(DEFAULT, name).await),
            4 => drop(self.local.deregister_check(DEFAULT, &check).await),
            5 => {
                let owner = if random.random() { name } else { "" };
                let body =
                    json!({"Name": check, "ServiceID": owner, "TTL": "1h", "Token": "valid"});
                let definition = CheckDefinition::decode(&body).unwrap();
                drop(self.local.register_check(definition, Source::Api).await);
            }
            6 | 7 => self.local.update_check(DEFAULT, &check, Outcome::critical(name)),
            _ => self.local.update_check(DEFAULT, &check, Outcome::passing(name)),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn generated_changes_end_in_the_catalog_of_a_full_sync() {
    let mut partial_syncs = 0;
    for seed in 0..60 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut catalog = TestCatalog::default();
        // The seeds take turns: lost requests and replies, colliding IDs, and hidden services.
        let has_faults = seed % 3 == 0;
        let names = ["a", "b", "c", if seed % 3 == 1 { "A" } else { "d" }];
        catalog.valid_token = (seed % 3 == 2).then_some("valid");
        catalog.agent_may_write = true;
        let mut driver = Driver::new(catalog);
        for step in 0..40 {
            for _ in 0..random.random_range(1..5) {
                driver.change_randomly(&mut random, &names).await;
            }
            if has_faults && random.random_bool(0.2) {
                driver
                    .catalog
                    .remaining_failures
                    .store(random.random_range(0..2), Ordering::SeqCst);
                driver.catalog.remaining_lost_replies.store(1, Ordering::SeqCst);
            }
            let is_synced = driver.try_sync(false).await;
            assert!(is_synced || has_faults, "seed {seed}, step {step}");
            let traffic = take_traffic(&driver.catalog);
            if is_synced {
                partial_syncs += usize::from(traffic.comparisons == 0 && traffic.commands > 0);
                driver.assert_in_sync(&format!("seed {seed}, step {step}"));
            }
        }
    }
    assert!(partial_syncs > 800, "only {partial_syncs} syncs were partial");
}

#[tokio::test(start_paused = true)]
async fn change_among_2000_services_sends_one_small_command() {
    let mut driver = Driver::new(TestCatalog::default());
    for number in 0..2_000 {
        driver.register(service(&format!("s{number}"))).await;
    }
    driver.sync().await;
    let assert_cost = |traffic: Traffic, other_reads, max_bytes| {
        assert!(traffic.bytes <= max_bytes, "{traffic:?}");
        assert_eq!(traffic, Traffic { comparisons: 0, other_reads, commands: 1, ..traffic });
    };
    driver.local.update_check(DEFAULT, "service:s7", Outcome::critical("down"));
    assert_cost(driver.sync().await, 0, 1_024);
    driver.register(service("new")).await;
    assert_cost(driver.sync().await, 1, 1_536);
    driver.local.deregister_service(DEFAULT, "s8").await.unwrap();
    assert_cost(driver.sync().await, 1, 256);
    driver.assert_in_sync("at the end");
}

#[tokio::test(start_paused = true)]
async fn check_result_reads_no_central_config() {
    let fixture = Fixture::start(TestCatalog::default());
    let until_idle = || tokio::time::timeout(Duration::from_secs(3), std::future::pending::<()>());
    let mut body = service("web");
    body["Connect"] = sidecar("web");
    fixture.register(body).await;
    until_idle().await.unwrap_err();
    take_traffic(&fixture.catalog);
    fixture.local.update_check(DEFAULT, "service:web", Outcome::critical("down"));
    until_idle().await.unwrap_err();
    let traffic = take_traffic(&fixture.catalog);
    assert_eq!(traffic, Traffic { comparisons: 0, other_reads: 0, commands: 1, ..traffic });
    let statuses = fixture.catalog.check_statuses().into_iter().map(|(_, status)| status);
    assert_eq!(statuses.collect::<Vec<_>>(), [CheckStatus::Critical; 2]);
    fixture.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn change_restores_an_instance_or_node_that_the_catalog_has_lost() {
    for removed in ["web", ""] {
        let mut driver = Driver::with_services().await;
        driver.remove_externally(removed);
        driver.local.update_check(DEFAULT, "service:web", Outcome::critical("down"));
        driver.sync().await;
        driver.assert_in_sync("after a result");
        for port in [80, 81] {
            driver.remove_externally(removed);
            let mut body = service("web");
            body["Port"] = json!(port);
            driver.register(body).await;
            driver.sync().await;
            driver.assert_in_sync("after a registration");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn rows_of_a_node_that_took_the_name_are_not_modified() {
    for is_removal in [false, true] {
        let mut driver = Driver::with_services().await;
        let web = NodeService::clone(&driver.rows().services[1]);
        let other = Node { id: "22222222-2222-2222-2222-222222222222".into(), ..settings().node };
        let mut alive = HealthCheck::new("alpha-node".into(), "serfHealth".into());
        alive.status = "passing".into();
        driver.write_externally(other, web, vec![alive]);
        let before = driver.rows();
        if is_removal {
            driver.local.deregister_service(DEFAULT, "web").await.unwrap();
        } else {
            driver.local.update_check(DEFAULT, "service:web", Outcome::critical("down"));
        }
        assert!(!driver.try_sync(false).await);
        assert_eq!(driver.rows().checks, before.checks);
    }
}

#[tokio::test(start_paused = true)]
async fn overridden_tags_survive_a_result_and_are_adopted_by_a_full_sync() {
    let mut driver = Driver::with_services().await;
    let mut body = service("web");
    body["EnableTagOverride"] = json!(true);
    driver.register(body).await;
    assert_eq!(driver.sync().await.comparisons, 0);
    let mut web = NodeService::clone(&driver.rows().services[1]);
    web.tags = ["external".into()].into();
    driver.write_externally(settings().node, web.clone(), Vec::new());
    driver.local.update_check(DEFAULT, "service:web", Outcome::critical("down"));
    assert_eq!(driver.sync().await.comparisons, 0);
    assert_eq!(driver.rows().checks[1].service_tags, web.tags);
    assert!(driver.try_sync(true).await);
    assert_eq!(driver.rows().services[1].tags, web.tags);
    assert_eq!(driver.local.service(DEFAULT, "web").unwrap().tags, *web.tags);
}

#[tokio::test(start_paused = true)]
async fn central_config_that_changed_during_a_comparison_is_synced_next() {
    let mut driver = Driver::new(TestCatalog::default());
    let mut body = service("web");
    body["Connect"] = sidecar("web");
    driver.register(body).await;
    driver.sync().await;
    let entry = json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"key": "new"}});
    let mut entry = ConfigEntry::decode(&entry).unwrap();
    entry.normalize().unwrap();
    driver.catalog.write(Command::ConfigPut { tenancy: Tenancy::default(), entry, cas: None });
    // Only this part of the watcher's notification outlasts the comparison.
    driver.local.shared.with_registry(|state| state.is_central_outdated = true);
    driver.sync().await;
    assert_eq!(driver.rows().services[1].proxy.config["key"], "new");
    assert_eq!(driver.sync().await.other_reads, 0);
}
