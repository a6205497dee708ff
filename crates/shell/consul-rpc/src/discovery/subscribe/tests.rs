//! Tests of the stream, with a model of the view that Consul's agents build from it.

use std::collections::BTreeMap;

use serde_json::json;

use super::*;
use crate::discovery::test_server::{ROOT, TestServer, USER, USER_ACCESSOR};

#[derive(Default)]
struct AgentView {
    index: u64,
    is_in_snapshot: bool,
    /// The status by `NODE/ID`.
    rows: BTreeMap<String, String>,
}

impl AgentView {
    async fn subscribe(&mut self, server: &TestServer, token: &str, topic: i32) -> Events {
        let subject = Some(Subject { service: "web".into(), ..Subject::default() });
        let request = Request { topic, index: self.index, subject, ..Request::default() };
        self.is_in_snapshot = self.index == 0;
        subscribe(server.new_call(token, request.encode_to_vec())).await.unwrap().messages
    }

    /// Applies events up to the next one that wakes a reader, and describes the view.
    async fn next(&mut self, events: &mut Events) -> Result<String, tonic::Code> {
        loop {
            let next = tokio::time::timeout(Duration::from_secs(60), events.next()).await;
            let message = next.unwrap().unwrap().map_err(|status| status.code())?;
            let event = Event::decode(message).unwrap();
            if event.new_snapshot_to_follow {
                *self = Self { is_in_snapshot: true, ..Self::default() };
            }
            for inner in event.batch.unwrap_or_default().events {
                let update = Event::decode(&inner[..]).unwrap().update.unwrap();
                let row = update.instance.unwrap();
                let key = format!("{}/{}", row.node.unwrap().node, row.service.unwrap().id);
                self.rows.remove(&key);
                self.rows.extend((!update.is_removal).then(|| (key, row.checks[0].status.clone())));
            }
            self.is_in_snapshot &= !event.end_of_snapshot;
            if !self.is_in_snapshot {
                self.index = event.index;
                return Ok(format!("{:?}", self.rows).replace('"', ""));
            }
        }
    }
}

#[tokio::test]
async fn view_follows_the_catalog_and_resumes_from_any_index() {
    let server = TestServer::start().await;
    let mut view = AgentView::default();
    let mut events = view.subscribe(&server, ROOT, HEALTH_TOPIC).await;
    assert_eq!(view.next(&mut events).await.unwrap(), "{}");
    assert_ne!(view.index, 0);
    for (id, status) in [("a", "passing"), ("a", "critical"), ("A", "critical")] {
        let before = view.index;
        server.register("n", id, status).await;
        assert_eq!(view.next(&mut events).await.unwrap(), format!("{{n/{id}: {status}}}"));
        assert!(view.index > before);
    }
    let current = view.index;
    for index in [current, 1, u64::MAX] {
        view.index = index;
        view.rows.extend((index != current).then(|| ("n/removed".into(), "passing".into())));
        events = view.subscribe(&server, ROOT, HEALTH_TOPIC).await;
        assert_eq!(view.next(&mut events).await.unwrap(), "{n/A: critical}");
        assert_eq!(view.index, current);
    }
    server.call(ROOT, "Catalog.Deregister", json!({"Node": "n"})).await.unwrap();
    assert_eq!(view.next(&mut events).await.unwrap(), "{}");
    server.0.shutdown().await;
}

#[tokio::test]
async fn view_follows_the_tokens_permissions() {
    for topic in [HEALTH_TOPIC, CONNECT_HEALTH_TOPIC] {
        let server = TestServer::start().await;
        server.register("m", "a", "passing").await;
        server.register("n", "a", "passing").await;
        let mut view = AgentView::default();
        let mut events = view.subscribe(&server, USER, topic).await;
        assert_eq!(view.next(&mut events).await.unwrap(), "{}");
        for node in ["m", "n"] {
            let rule = format!("node {node:?} read");
            let rules = [r#"service "web" read"#, &rule];
            let before = view.index;
            let (seen, ()) = tokio::join!(view.next(&mut events), server.grant(&rules));
            assert_eq!(seen.unwrap(), format!("{{{node}/a: passing}}"));
            assert!(view.index > before);
        }
        server.http("DELETE", &format!("/v1/acl/token/{USER_ACCESSOR}"), json!(null)).await;
        assert_eq!(view.next(&mut events).await, Err(tonic::Code::Aborted));
        let mut events = AgentView::default().subscribe(&server, USER, topic).await;
        assert_eq!(events.next().await.unwrap().unwrap_err().message(), "ACL not found");
        server.0.shutdown().await;
    }
}

#[test]
fn only_the_last_part_of_a_large_change_raises_the_index() {
    let instance = |id: &str| -> CheckServiceNode {
        let service = json!({"ID": id, "Tags": ["x".repeat(BATCH_BYTES)]});
        let row = json!({"Node": {"Node": "n"}, "Service": service, "Checks": []});
        serde_json::from_value(row).unwrap()
    };
    let view = View { index: 9, instances: ["a", "b", "c"].map(instance).to_vec().into() };
    let messages = view.changes_from(&View { index: 4, ..View::default() });
    let indexes = messages.into_iter().map(|message| Event::decode(message).unwrap().index);
    assert_eq!(indexes.collect::<Vec<_>>(), [4, 4, 9]);
}
