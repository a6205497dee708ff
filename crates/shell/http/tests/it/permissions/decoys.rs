//! Tests that no route changes or returns an object of the same name in another tenancy. The
//! requests and their format are in `data/decoys.txt`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::{
    cluster::{DefaultDenyCluster, MANAGEMENT_TOKEN},
    token_tenancy::{TEAM_RULES, team_token},
};
use crate::cluster::TestResponse;

const TABLE: &str = include_str!("../../data/decoys.txt");
const DEFAULT: &str = "default";

/// A partition and a namespace.
type Tenancy = (&'static str, &'static str);

struct Row {
    step: &'static str,
    owner: &'static str,
    expected: &'static str,
    method: &'static str,
    path: &'static str,
    body: &'static str,
}

fn rows(steps: &[&str]) -> Vec<Row> {
    let mut section = ("", "");
    let mut rows = Vec::new();
    for line in TABLE.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if line.starts_with('[') {
            section = line.trim_matches(['[', ']']).split_once(' ').unwrap();
        } else if steps.contains(&section.0) {
            let (step, owner) = section;
            let mut parts = line.splitn(4, ' ');
            let [expected, method, path, body] = [(); 4].map(|()| parts.next().unwrap_or_default());
            rows.push(Row { step, owner, expected, method, path, body });
        }
    }
    rows
}

impl Row {
    fn has_objects_in(&self, (partition, namespace): Tenancy) -> bool {
        match self.owner {
            "agent" => partition == DEFAULT,
            "partition" => namespace == DEFAULT,
            _ => true,
        }
    }
}

struct Fixture {
    cluster: DefaultDenyCluster,
    target: Tenancy,
    /// The placeholders and IDs of each tenancy's objects.
    ids: BTreeMap<Tenancy, Vec<(&'static str, String)>>,
}

impl Fixture {
    async fn start(target: Tenancy) -> Self {
        let cluster = DefaultDenyCluster::start().await;
        cluster.put("/v1/partition", json!({"Name": "finance"}), MANAGEMENT_TOKEN).await;
        let mut fixture = Self { cluster, target, ids: BTreeMap::new() };
        for partition in BTreeSet::from([DEFAULT, target.0]) {
            let namespace = json!({"Name": target.1, "Partition": partition});
            fixture.cluster.put("/v1/namespace", namespace, MANAGEMENT_TOKEN).await;
            for tenancy in [(partition, DEFAULT), (partition, target.1)] {
                for row in rows(&["create"]).iter().filter(|row| row.has_objects_in(tenancy)) {
                    let response = fixture.send(row, row.path, tenancy, None).await;
                    assert_eq!(response.status, 200, "{} in {tenancy:?}: {response:?}", row.path);
                    if row.expected.starts_with('{') {
                        let field = if row.expected == "{token}" { "AccessorID" } else { "ID" };
                        let id = response.json()[field].as_str().unwrap().to_owned();
                        fixture.ids.entry(tenancy).or_default().push((row.expected, id));
                    }
                }
            }
        }
        fixture
    }

    /// Returns the text that identifies the row's objects in `tenancy`.
    fn mark(&self, row: &Row, tenancy: Tenancy) -> &'static str {
        if row.owner == "partition" && tenancy.0 == self.target.0 {
            "shared"
        } else if tenancy == self.target {
            "wanted"
        } else {
            "decoy"
        }
    }

    /// Sends a request with only `token`, or else as the operator and with `tenancy` in its URL.
    async fn send(
        &self,
        row: &Row,
        path: &str,
        tenancy: Tenancy,
        token: Option<&str>,
    ) -> TestResponse {
        let (partition, namespace) = tenancy;
        let mark = self.mark(row, tenancy);
        let separator = if path.contains('?') { '&' } else { '?' };
        let path = match token {
            Some(_) => path.to_owned(),
            None if row.owner == "partition" => format!("{path}{separator}partition={partition}"),
            None => format!("{path}{separator}partition={partition}&ns={namespace}"),
        };
        let body = row.body.replace("MARK", mark).replace("PARTITION", partition);
        let token = Some(token.unwrap_or(MANAGEMENT_TOKEN));
        Box::pin(self.cluster.call(row.method, &path.replace("MARK", mark), body, token)).await
    }

    fn path_with_ids(&self, row: &Row, tenancy: Tenancy) -> String {
        self.ids[&tenancy].iter().fold(row.path.to_owned(), |path, (key, id)| path.replace(key, id))
    }

    async fn read_decoys(&self) -> BTreeMap<(Tenancy, &'static str), String> {
        let mut decoys = BTreeMap::new();
        for row in rows(&["watch"]) {
            for &tenancy in self.ids.keys() {
                if row.has_objects_in(tenancy) && self.mark(&row, tenancy) == "decoy" {
                    let response = self.send(&row, row.path, tenancy, None).await;
                    decoys.insert((tenancy, row.path), response.body);
                }
            }
        }
        decoys
    }

    /// Sends a request for the target, and returns the problems of the response.
    async fn check(&self, row: &Row, token: Option<&str>) -> Vec<String> {
        let mut problems = Vec::new();
        // The ID of a legacy intention identifies it in the whole partition.
        let is_shared_id = row.path.contains("{intention}") && self.target.0 == DEFAULT;
        if row.path.contains('{') && !is_shared_id {
            let path = self.path_with_ids(row, (DEFAULT, DEFAULT));
            if self.send(row, &path, self.target, token).await.body.contains("decoy") {
                problems.push("returned a decoy by its ID".to_owned());
            }
        }
        let own = if row.owner == "partition" { (self.target.0, DEFAULT) } else { self.target };
        // The agent is in the default partition, and must reject requests for another one.
        let (expected, token) =
            if row.has_objects_in(own) { (row.expected, token) } else { ("400", None) };
        let TestResponse { status, body, .. } =
            self.send(row, &self.path_with_ids(row, own), own, token).await;
        if body.contains("decoy") {
            problems.push(format!("returned a decoy: {body}"));
        } else if status != expected.parse::<u16>().unwrap_or(200)
            || expected == "shows" && !body.contains(self.mark(row, own))
        {
            problems.push(format!("expected `{expected}`, got {status} {body}"));
        }
        problems
    }
}

async fn failures(target: Tenancy, is_stated: bool) -> Vec<String> {
    let fixture = Box::pin(Fixture::start(target)).await;
    let team = team_token(&fixture.cluster, target, TEAM_RULES).await;
    let rules = format!(r#"{TEAM_RULES} operator = "write" node_prefix "" {{ policy = "write" }}"#);
    let administrator = team_token(&fixture.cluster, (target.0, DEFAULT), &rules).await;
    let mut decoys = fixture.read_decoys().await;
    for row in rows(&["watch"]).iter().filter(|row| row.expected == "shows") {
        let body = decoys.get(&((DEFAULT, DEFAULT), row.path));
        assert!(body.is_none_or(|it| it.contains("decoy")), "{} has no decoy: {body:?}", row.path);
    }
    let mut failures = Vec::new();
    for row in rows(&["send", "state"]) {
        if row.owner == "partition" && target.0 == DEFAULT {
            continue;
        }
        let token = if row.owner == "partition" { &administrator } else { &team };
        let token = (!is_stated && row.step == "send").then_some(token.as_str());
        let mut problems = fixture.check(&row, token).await;
        if row.method != "GET" {
            let after = fixture.read_decoys().await;
            let changed = after.iter().filter(|(key, body)| decoys.get(*key) != Some(*body));
            problems.extend(changed.map(|(key, _)| format!("changed the decoys of {key:?}")));
            decoys = after;
        }
        let source = if token.is_some() { "token" } else { "URL" };
        let request = format!("{} {} with {target:?} in the {source}", row.method, row.path);
        failures.extend(problems.iter().map(|problem| format!("{request}: {problem}")));
    }
    fixture.cluster.agent.shutdown().await;
    failures
}

#[tokio::test(flavor = "multi_thread")]
async fn no_route_changes_or_returns_a_decoy() {
    let mut all = Vec::new();
    for target in [(DEFAULT, "billing"), ("finance", "billing")] {
        for is_stated in [true, false] {
            all.extend(Box::pin(failures(target, is_stated)).await);
        }
    }
    assert!(all.is_empty(), "{} failures:\n{}", all.len(), all.join("\n"));
}

#[test]
fn decoy_table_classifies_every_route() {
    let endpoint_of = |row: &Row| {
        let path = row.path.split('?').next().unwrap();
        let serves = |it: &&str| path == *it || it.ends_with('/') && path.starts_with(*it);
        http_api::endpoints().map(|(path, _)| path).filter(serves).max_by_key(|it| it.len())
    };
    let covered: BTreeSet<(&str, Option<&str>)> =
        rows(&["send", "state", "skip"]).iter().map(|row| (row.method, endpoint_of(row))).collect();
    let mut missing = Vec::new();
    for (path, methods) in http_api::endpoints() {
        for &method in methods {
            if !covered.contains(&(method, Some(path))) && !covered.contains(&("*", Some(path))) {
                missing.push(format!("{method} {path}"));
            }
        }
    }
    assert!(missing.is_empty(), "add these routes to tests/data/decoys.txt: {missing:#?}");
}
