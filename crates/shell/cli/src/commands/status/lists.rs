//! The lists of services and peers in `consul status`, sorted with the worst row first.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::ServiceKind;
use model::peering::{Diagnosis, PeeringState};
use model::tenancy::DEFAULT;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use troubleshoot::cluster::one_line;
use troubleshoot::doctor::harm::is_reconnecting;
use troubleshoot::report::Status;

use crate::client::{Client, ClientError, Request, Response};
use crate::output::columns;

/// Maximum number of rows that are printed for one list.
const MAX_ROWS: usize = 5;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) enum ReadError {
    Denied,
    Failed(String),
}

pub(super) async fn read<T: DeserializeOwned>(
    request: Request<'_>,
) -> Result<(T, Response), ReadError> {
    let response = tokio::time::timeout(REQUEST_TIMEOUT, Box::pin(request.send_ok())).await;
    let response = response.map_err(|_| ReadError::Failed("the request timed out".to_owned()))?;
    response.and_then(|it| Ok((it.json()?, it))).map_err(|error| match error {
        ClientError::Status { code: 403, .. } => ReadError::Denied,
        error => ReadError::Failed(one_line(&error.to_string())),
    })
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Row {
    name: String,
    status: Status,
    summary: String,
    /// The status in the words of the command that has the details.
    #[serde(skip)]
    label: String,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct List {
    /// `None` if the list could not be read.
    items: Option<Vec<Row>>,
    /// The reason why rows or their statuses may be missing.
    incomplete: Option<String>,
    /// `true` after an error. Denials do not count: the diagnosis reports what it could not check.
    #[serde(skip)]
    has_failed: bool,
    /// `true` if an unknown row was diagnosed, and only calls could show more.
    #[serde(skip)]
    is_diagnosed: bool,
}

impl List {
    fn new(rows: Vec<Row>, incomplete: Option<&str>) -> Self {
        Self { items: Some(rows), incomplete: incomplete.map(str::to_owned), ..Self::default() }
    }

    pub(super) fn failed(cause: &str) -> Self {
        Self { incomplete: Some(cause.to_owned()), has_failed: true, ..Self::default() }
    }

    fn unread(error: ReadError, permissions: &str) -> Self {
        match error {
            ReadError::Denied => {
                Self { incomplete: Some(format!("needs {permissions}")), ..Self::default() }
            }
            ReadError::Failed(cause) => Self::failed(&cause),
        }
    }

    pub(super) const fn is_incomplete(&self) -> bool {
        self.incomplete.is_some()
    }

    pub(super) fn is_known_empty(&self) -> bool {
        self.incomplete.is_none() && self.items.as_ref().is_some_and(Vec::is_empty)
    }

    pub(super) fn has_broken_row(&self) -> bool {
        self.items.iter().flatten().any(|row| row.status == Status::Broken)
    }

    pub(super) fn needs_attention(&self) -> bool {
        let is_fine =
            |status| status == Status::Ok || (self.is_diagnosed && status == Status::Unknown);
        self.has_failed || self.items.iter().flatten().any(|row| !is_fine(row.status))
    }

    /// Returns a heading that counts all rows by status, and the worst rows.
    pub(super) fn lines(&self, title: &str) -> Vec<String> {
        let rows = self.items.as_deref().unwrap_or_default();
        let mut counts = BTreeMap::<&str, usize>::new();
        for row in rows {
            *counts.entry(&row.label).or_default() += 1;
        }
        let counts: Vec<_> = counts.iter().map(|(label, n)| format!("{n} {label}")).collect();
        let heading = match (&self.incomplete, counts.is_empty()) {
            (None, true) => "none".to_owned(),
            (None, false) => counts.join(", "),
            (Some(cause), true) => format!("not listed: {cause}"),
            (Some(cause), false) => format!("{}; incomplete: {cause}", counts.join(", ")),
        };
        let mut lines = vec![format!("{title:<10}{heading}")];
        let cells = rows.iter().take(MAX_ROWS).map(|row| [&row.name, &row.label, &row.summary]);
        lines.extend(columns::table(cells).lines().map(|line| format!("  {line}")));
        if rows.len() > MAX_ROWS {
            lines.push(format!("  and {} more; -format=json lists all", rows.len() - MAX_ROWS));
        }
        lines
    }
}

/// A service of the catalog's summary, or an instance of the agent.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Service {
    #[serde(alias = "Service")]
    name: String,
    namespace: String,
    peer_name: String,
    kind: Option<ServiceKind>,
    instance_count: usize,
    checks_passing: usize,
    checks_warning: usize,
    checks_critical: usize,
}

impl Service {
    fn qualified_name(&self) -> String {
        match self.namespace.as_str() {
            "" | DEFAULT => self.name.clone(),
            namespace => format!("{namespace}/{}", self.name),
        }
    }

    fn is_sidecar(&self) -> bool {
        self.kind == Some(ServiceKind::ConnectProxy)
    }

    /// Omits imported services, which their peer's row covers, and healthy servers and sidecars.
    fn row(&self) -> Option<Row> {
        let failing = self.checks_critical + self.checks_warning;
        let is_infrastructure = self.is_sidecar() || self.name == "consul";
        if !self.peer_name.is_empty() || (is_infrastructure && failing == 0) {
            return None;
        }
        // Only the diagnosis knows whether a critical check breaks a call.
        let (status, label) = match self {
            Self { checks_critical: 1.., .. } => (Status::Warning, "critical"),
            Self { checks_warning: 1.., .. } => (Status::Warning, "warning"),
            Self { checks_passing: 1.., .. } => (Status::Ok, "passing"),
            _ => (Status::Unknown, "unchecked"),
        };
        let Self { instance_count, checks_passing, .. } = self;
        let plural = if *instance_count == 1 { "" } else { "s" };
        let total = checks_passing + failing;
        // A service without checks of its own passes as long as its node does.
        let checks = format!("{checks_passing}/{total} node and service checks passing");
        let summary = format!("{instance_count} instance{plural}, {checks}");
        Some(Row { name: self.qualified_name(), status, summary, label: label.to_owned() })
    }
}

/// Returns the names of the agent's services that the token may read.
pub(super) async fn local_services(client: &Client) -> Option<Vec<String>> {
    let request = client.get("/v1/agent/services").override_query("ns", "*");
    let (all, _) = read::<BTreeMap<String, Service>>(request).await.ok()?;
    let names = all.values().filter(|it| !it.is_sidecar()).map(Service::qualified_name);
    Some(Vec::from_iter(names.collect::<BTreeSet<_>>()))
}

pub(super) async fn services(client: &Client) -> List {
    let request = client.get("/v1/internal/ui/services").override_query("ns", "*");
    match read::<Vec<Service>>(request).await {
        Ok((mut all, response)) => {
            all.sort_by_key(|it| {
                (it.checks_critical == 0, it.checks_warning == 0, it.checks_passing > 0)
            });
            List::new(all.iter().filter_map(Service::row).collect(), client.acl_notice(&response))
        }
        Err(error) => List::unread(error, "service:read and node:read"),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Peering {
    name: String,
    state: PeeringState,
}

fn peer_row(name: String, status: Status, summary: String) -> Row {
    Row { name, status, summary, label: status.to_string() }
}

/// Gives a lost stream the same time to reconnect as `consul doctor` does.
fn diagnosed_peers(all: &[Diagnosis], incomplete: Option<&str>) -> List {
    let row = |peer: &Diagnosis| {
        let status = if is_reconnecting(peer) {
            Status::Warning
        } else {
            troubleshoot::peerings::status(peer)
        };
        peer_row(peer.name.to_string(), status, one_line(&peer.summary))
    };
    let mut rows: Vec<Row> = all.iter().map(row).collect();
    rows.sort_by_key(|it| Reverse(it.status.severity()));
    List { is_diagnosed: true, ..List::new(rows, incomplete) }
}

/// Lists the peers with their diagnoses, or else with their states, which need fewer permissions.
pub(super) async fn peers(client: &Client) -> List {
    let error = match read::<Vec<Diagnosis>>(client.get("/v1/peering/doctor/")).await {
        Ok((all, response)) => return diagnosed_peers(&all, client.acl_notice(&response)),
        Err(error) => error,
    };
    match read::<Vec<Peering>>(client.get("/v1/peerings")).await {
        Ok((mut all, _)) => {
            all.sort_by_key(|it| it.state == PeeringState::Active);
            let rows =
                all.into_iter().map(|it| peer_row(it.name, Status::Unknown, it.state.to_string()));
            let unread = List::unread(error, "mesh:read, service:read and node:read");
            List { items: Some(rows.collect()), ..unread }
        }
        Err(error) => List::unread(error, "peering:read"),
    }
}

#[test]
fn reconnecting_peer_is_not_broken_and_an_idle_one_needs_no_attention() {
    use model::peering::Finding;

    let unverified = Finding::EndpointsUnchecked { count: 1, reason: String::new() };
    for (verdict, millis, finding, expected) in [
        ("OK", 0, unverified, [false, false]),
        ("BROKEN", 59_000, Finding::DialerDisconnected, [true, false]),
        ("BROKEN", 60_000, Finding::DialerDisconnected, [true, true]),
        ("IMPAIRED", 0, Finding::PeerCannotWrite, [true, true]),
    ] {
        let peer = serde_json::json!({
            "Name": "east", "Verdict": verdict, "Summary": "", "Details": [], "Steps": [],
            "Findings": [finding], "State": PeeringState::Active, "BrokenForMs": millis,
            "Addresses": [], "Imported": [], "Exported": [],
        });
        let list = diagnosed_peers(&[serde_json::from_value(peer).unwrap()], None);
        assert_eq!([list.needs_attention(), list.has_broken_row()], expected, "{verdict} {millis}");
    }
}
