//! Tests of what the writer logs, and of its reaction to lost replies and to quotas.

use std::sync::Arc;

use model::import_quota::ImportQuotaConfig;
use model::{HealthCheck, Scope};
use state::ServiceQuery;

use super::*;

/// Returns `db` with one instance, on its own node, for each number. Only `passing` is healthy.
fn db(numbers: std::ops::Range<usize>, passing: usize) -> ImportedService {
    let nodes: Vec<String> = numbers.clone().map(|number| format!("node-{number:05}")).collect();
    let mut db = service("db", &nodes.iter().map(String::as_str).collect::<Vec<_>>());
    for (number, instance) in numbers.zip(&mut db.instances) {
        let service = Arc::make_mut(&mut instance.service);
        service.tags = ["primary", "v1.2.3", "zone-a"].map(Str::from).into();
        for key in ["team", "version", "environment"] {
            service.meta.insert(key.into(), "a typical value".into());
        }
        let mut check = HealthCheck::new(instance.node.node.clone(), "db:overall-check".into());
        check.service_id = "db".into();
        check.status = if number == passing { "passing" } else { "critical" }.into();
        instance.checks.push(check.into());
    }
    db
}

impl Fixture {
    /// Imports `service`, and returns the number of bytes logged.
    fn import(&mut self, service: ImportedService) -> usize {
        self.enqueue(ImportRequest::Service(service));
        self.commit_all()
    }

    pub(super) fn stored(&self, name: &str) -> Vec<CheckServiceNode> {
        self.store.query(&ServiceQuery {
            scope: Scope::peer("default", "east"),
            namespace: "default".into(),
            name: name.into(),
            connect: false,
            tags: Vec::new(),
        })
    }

    pub(super) fn limit_instances(&mut self, limit: u64) {
        let mut config = ImportQuotaConfig::default();
        config.default.max_instances = Some(limit);
        apply(&mut self.store, Command::ImportQuotaPut { config, cas: None });
    }

    fn next_command(&mut self) -> Command {
        match self.next_step() {
            Some(ImportStep::Write(attempt)) => attempt.command,
            other => panic!("{other:?}"),
        }
    }

    fn commit(&mut self, command: Command) {
        let reply = apply(&mut self.store, command).into_result().unwrap();
        self.writer.on_write_result(Ok(reply), &self.store);
    }
}

#[test]
fn logs_only_the_difference_of_a_large_service() {
    let mut fixture = Fixture::new();
    assert!(fixture.import(db(0..1_000, usize::MAX)) > MAX_IMPORT_BYTES);
    // A new stream knows only what the store holds.
    fixture.writer = new_writer(&mut fixture.store);
    assert_eq!(fixture.import(db(0..1_000, usize::MAX)), 0);
    let one_check = fixture.import(db(0..1_000, 500));
    assert!((1..=2_048).contains(&one_check), "{one_check}");
    let replacement = fixture.import(db(1..1_001, 500));
    assert!((1..=4_096).contains(&replacement), "{replacement}");
    let stored = fixture.stored("db");
    assert_eq!((stored.len(), stored[499].checks[0].status.as_str()), (1_000, "passing"));
}

#[test]
fn later_service_of_a_batch_decides_a_shared_node() {
    let mut fixture = Fixture::new();
    fixture.import(service("web", &["a"]));
    fixture.import(service("api", &["a"]));
    let mut moved = service("web", &["a"]);
    Arc::make_mut(&mut moved.instances[0].node).address = "10.0.0.2".into();
    fixture.enqueue(ImportRequest::Service(moved));
    // Compared with the store alone, this update would look unchanged.
    fixture.import(service("api", &["a"]));
    assert_eq!(&*fixture.stored("api")[0].node.address, "10.0.0.1");
}

#[test]
fn staged_update_survives_the_loss_of_every_reply() {
    let mut fixture = Fixture::new();
    fixture.writer.options.max_entry_bytes = 1;
    fixture.enqueue(ImportRequest::Service(db(0..3, 0)));
    for visible in [0, 0, 3] {
        let command = fixture.next_command();
        apply(&mut fixture.store, command.clone());
        fixture.on_write_result(Err(WriteError::Transient("timeout".into())));
        assert_eq!(fixture.next_command(), command);
        fixture.commit(command);
        assert_eq!(fixture.stored("db").len(), visible);
    }
    assert_eq!((fixture.step(), fixture.step()), (expected_success(0), None));
}

#[test]
fn deploy_is_published_in_parts_while_staging_is_full() {
    let mut fixture = Fixture::new();
    fixture.limit_instances(40);
    fixture.import(db(0..40, 0));
    fixture.writer.options.max_entry_bytes = 8 * 1024;
    fixture.enqueue(ImportRequest::Service(db(40..80, 40)));
    assert!(matches!(fixture.next_command(), Command::StageImported { .. }));
    fixture.on_write_result(Err(ApplyError::ImportStagingFull { limit: 1 }.into()));
    let last = loop {
        let step = fixture.next_step();
        let Some(ImportStep::Write(attempt)) = step else { break step };
        assert!(attempt.wait.is_zero());
        assert!(matches!(attempt.command, Command::PatchImported { staged_parts: 0, .. }));
        fixture.commit(attempt.command);
        assert!(fixture.stored("db").len() >= 30);
    };
    assert!(matches!(last, Some(ImportStep::Notify(Event::Imported { result: Ok(()), .. }))));
    let stored = fixture.stored("db");
    assert_eq!((stored.len(), stored[0].node.node.as_str()), (40, "node-00040"));

    fixture.enqueue(ImportRequest::Service(db(0..40, 0)));
    assert!(matches!(fixture.next_command(), Command::StageImported { .. }));
}

#[test]
fn superseded_stream_does_not_acknowledge_an_equal_service() {
    let mut fixture = Fixture::new();
    fixture.import(db(0..1, 0));
    new_writer(&mut fixture.store);
    fixture.enqueue(ImportRequest::Service(db(0..1, 0)));
    assert!(matches!(fixture.step(), Some(Observed::End(Code::Aborted, _))));
}

#[test]
fn health_change_over_quota_logs_no_rejected_instance() {
    let mut fixture = Fixture::new();
    fixture.limit_instances(2);
    fixture.import(db(0..20, usize::MAX));
    assert!(fixture.import(db(0..20, 1)) <= 2_048);
    assert_eq!(fixture.stored("db")[1].checks[0].status.as_str(), "passing");
    fixture.enqueue(ImportRequest::Service(db(0..20, 1)));
    assert_eq!(fixture.step(), Some(Observed::OverQuota(18)));
}

#[test]
fn quota_lowered_after_planning_is_reported() {
    let mut fixture = Fixture::new();
    fixture.enqueue(ImportRequest::Service(db(0..3, 0)));
    let command = fixture.next_command();
    fixture.limit_instances(1);
    fixture.commit(command);
    assert_eq!(fixture.step(), Some(Observed::OverQuota(2)));
}

#[test]
fn rejects_service_that_cannot_be_staged() {
    let mut fixture = Fixture::new();
    let mut huge = service("web", &["a"]);
    Arc::make_mut(&mut huge.instances[0].node).address = "x".repeat(256 * 1024).into();
    huge.instances = vec![huge.instances[0].clone(); 1_024];
    fixture.enqueue(ImportRequest::Service(huge));
    assert!(matches!(fixture.step(), Some(Observed::Reported(0, Err(_)))));
}

#[test]
fn writes_whole_services_until_all_servers_apply_patches() {
    let mut fixture = Fixture::at_version(IMPORT_PATCHES_VERSION - 1);
    assert!(fixture.import(db(0..10, usize::MAX)) > 0);
    fixture.enqueue(ImportRequest::Service(db(0..10, 0)));
    let command = fixture.next_command();
    assert!(command.since() < IMPORT_PATCHES_VERSION);
    fixture.commit(command);
    apply(&mut fixture.store, Command::RaiseApplyVersion { version: IMPORT_PATCHES_VERSION });
    assert_eq!(fixture.import(db(0..10, 0)), 0);
}
