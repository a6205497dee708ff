//! Tests of checks whose registration token has lost its permission.

use super::*;

/// Starts with the passing services `api`, `db` and `web`, which share one token.
async fn start(agent_may_write: bool, agent_may_read: bool) -> Fixture {
    let mut catalog = TestCatalog::default();
    catalog.valid_token = Some("valid");
    catalog.agent_may_write = agent_may_write;
    catalog.agent_may_read = agent_may_read;
    let fixture = Fixture::start(catalog);
    for name in ["api", "db", "web"] {
        let check = json!({"TTL": "1h", "Status": "passing"});
        fixture.register(json!({"Name": name, "Token": "valid", "Check": check})).await;
    }
    assert!(fixture.flush(5).await);
    fixture
}

async fn run_full_syncs() {
    tokio::time::timeout(FULL_SYNC_INTERVAL * 2, std::future::pending::<()>()).await.unwrap_err();
}

fn effect(fixture: &Fixture, id: &str) -> Option<Effect> {
    let rows = fixture.local.sync_control().blocked_rows();
    rows.iter().find(|row| row.id == id).map(|row| row.effect)
}

#[tokio::test(start_paused = true)]
async fn only_the_failed_instance_is_withdrawn_until_its_token_works_again() {
    for agent_may_read in [true, false] {
        let fixture = start(true, agent_may_read).await;
        *fixture.catalog.revoked.lock().unwrap() = vec!["db", "web"];
        for check in ["service:api", "service:web"] {
            fixture.local.update_check(DEFAULT, check, Outcome::critical("down"));
        }
        assert!(fixture.flush(5).await);
        assert_eq!(fixture.catalog.service_ids(), ["api", "db"]);
        assert_eq!(fixture.catalog.check_statuses()[0].1, CheckStatus::Critical);

        fixture.local.update_check(DEFAULT, "service:web", Outcome::passing("up"));
        run_full_syncs().await;
        assert_eq!(fixture.catalog.service_ids(), ["api", "db"]);
        assert_eq!(effect(&fixture, "web"), Some(Effect::Withdrawn));

        fixture.catalog.revoked.lock().unwrap().clear();
        run_full_syncs().await;
        assert_eq!(fixture.catalog.service_ids(), ["api", "db", "web"]);
        assert_eq!(fixture.local.sync_control().blocked_rows(), []);
        fixture.shutdown().await;
    }
}

#[tokio::test(start_paused = true)]
async fn failure_that_no_token_can_publish_is_reported() {
    let fixture = start(false, true).await;
    *fixture.catalog.revoked.lock().unwrap() = vec!["web"];
    fixture.local.update_check(DEFAULT, "service:web", Outcome::critical("down"));
    assert!(fixture.flush(5).await);
    assert_eq!(effect(&fixture, "service:web"), Some(Effect::FalselyHealthy));
    fixture.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn check_that_has_yet_to_run_withdraws_nothing() {
    let fixture = start(true, true).await;
    fixture.local.shared.runners.drain().await;
    *fixture.catalog.revoked.lock().unwrap() = vec!["db", "web"];
    for body in [
        json!({"Name": "probe", "ServiceID": "web", "HTTP": "no URL", "Interval": "1h"}),
        json!({"Name": "alias", "ServiceID": "db", "AliasService": "web"}),
    ] {
        let check = CheckDefinition::decode(&body).unwrap();
        fixture.local.register_check(check, Source::Api).await.unwrap();
    }
    run_full_syncs().await;
    assert_eq!(fixture.catalog.service_ids(), ["api", "db", "web"]);
    fixture.local.update_check(DEFAULT, "probe", Outcome::critical("down"));
    assert!(fixture.flush(5).await);
    assert_eq!(fixture.catalog.service_ids(), ["api"]);
    fixture.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn status_of_a_node_check_is_written_with_the_agent_token() {
    let fixture = start(true, true).await;
    let body = json!({"Name": "disk", "TTL": "1h", "Status": "passing", "Token": "valid"});
    let check = CheckDefinition::decode(&body).unwrap();
    fixture.local.register_check(check, Source::Api).await.unwrap();
    assert!(fixture.flush(5).await);
    *fixture.catalog.revoked.lock().unwrap() = vec![""];
    for outcome in [Outcome::critical("full"), Outcome::passing("free")] {
        let expected = ("disk".to_owned(), outcome.status);
        fixture.local.update_check(DEFAULT, "disk", outcome);
        assert!(fixture.flush(5).await);
        assert!(fixture.catalog.check_statuses().contains(&expected));
    }
    fixture.shutdown().await;
}
