//! Invariants checked at quiescence: each importer holds exactly the other side's exports, and its
//! local rows are untouched.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::catalog::CheckStatus;
use model::tenancy::ALL_NAMESPACES;
use model::{CheckServiceNode, Node, NodeService, PeeringState, QualifiedName, Scope, Str};
use state::{Reader, Store, query};

use crate::side::Side;
use crate::simulation::Simulation;

/// Rows rendered as text, keyed by their identity.
type Rows = BTreeMap<String, String>;

impl Simulation {
    /// Checks all invariants.
    ///
    /// # Errors
    /// Describes the first violation, with the rows that differ.
    pub(crate) fn check_invariants(&self) -> Result<(), String> {
        for (exporter, importer) in [(0, 1), (1, 0)] {
            let (from, to) = (&self.sides[exporter], &self.sides[importer]);
            let title = format!("imported by {} from {}", to.datacenter, from.datacenter);
            let names = to.accepted(from.exported_names());
            compare_rows(&title, &exported_rows(from, &names), &imported_rows(to))?;
            compare_rows(
                &format!("nodes {title}"),
                &exported_nodes(from, &names),
                &node_rows(to, &import_scope(to)),
            )?;
            let checks = checks(&to.store, &import_scope(to)).len();
            let with_check =
                imported_rows(to).values().filter(|row| !row.ends_with("check=None")).count();
            if checks != with_check {
                return Err(format!(
                    "{title}: {checks} checks for {with_check} instances with a check"
                ));
            }
            self.check_status(exporter, importer)?;
            self.check_local_rows(importer)?;
        }
        Ok(())
    }

    fn check_status(&self, exporter: usize, importer: usize) -> Result<(), String> {
        if self.reported_state(importer) != Some(PeeringState::Active) {
            return Err(format!("side {importer} reports {:?}", self.reported_state(importer)));
        }
        let status = |side: usize| {
            let process = self.sides[side].process.as_ref()?;
            process.pumps.values().next().map(|pump| pump.link.status().clone())
        };
        let (Some(sent), Some(received)) = (status(exporter), status(importer)) else {
            return Err("no stream".to_owned());
        };
        if let Some(nack) = sent.last_nack.or(received.last_rejection) {
            return Err(format!("a resource was rejected: {}", nack.message));
        }
        let source = self.sides[exporter].store_exports();
        let mut by_lowercase = BTreeMap::new();
        for name in peering::ExportSource::services(&source) {
            if !name.ends_with("-sidecar-proxy") {
                by_lowercase.entry(name.to_lowercase()).or_insert(name);
            }
        }
        let names: BTreeSet<Str> = by_lowercase.into_values().collect();
        if !sent.exported.iter().eq(&names) {
            return Err(format!("side {exporter} reports exports other than {names:?}"));
        }
        // Importers drop the exporter's partition, so compare bare names.
        let bare_name = |name: &Str| name.rsplit('/').next().map(str::to_owned);
        let listed: BTreeSet<_> = received.imported.display_names().iter().map(bare_name).collect();
        if listed != names.iter().map(bare_name).collect() {
            return Err(format!(
                "side {importer} shows {:?} instead of {names:?}",
                received.imported
            ));
        }
        let bundle = self.sides[importer].trusted_roots();
        let expected = format!("root of {}\n", self.sides[exporter].datacenter);
        if bundle.as_deref() != Some(&[expected]) {
            return Err(format!("side {importer} trusts {bundle:?}"));
        }
        Ok(())
    }

    /// Checks that the side's local rows equal those produced by replaying its local writes on a
    /// cluster without a peer.
    fn check_local_rows(&self, side: usize) -> Result<(), String> {
        let side = &self.sides[side];
        let mut replay = Side::new(&side.datacenter, &side.partition, &side.peer_name);
        replay.process = None;
        let setup_commands = replay.local_write.len();
        for command in side.local_write.iter().skip(setup_commands) {
            replay.local_write(command.clone(), 0);
        }
        let scope = Scope::local(&side.partition);
        let title = format!("local rows of {}", side.datacenter);
        compare_rows(
            &title,
            &instance_rows(&replay.store, &scope),
            &instance_rows(&side.store, &scope),
        )?;
        compare_rows(&title, &node_rows(&replay, &scope), &node_rows(side, &scope))?;
        compare_rows(&title, &checks(&replay.store, &scope), &checks(&side.store, &scope))
    }
}

impl Side {
    /// Returns the names that this side's terms admit, without using the code under test.
    fn accepted(&self, mut names: Vec<QualifiedName>) -> Vec<QualifiedName> {
        let terms = Reader::new(&self.store).peering_terms(&self.partition, &self.peer_name);
        let Some(terms) = terms else { return names };
        names.retain(|name| {
            let is_named = |listed: &Str| listed.eq_ignore_ascii_case(&name.to_string());
            !terms.suspended && terms.imports.as_ref().is_none_or(|all| all.iter().any(is_named))
        });
        names
    }

    fn trusted_roots(&self) -> Option<Vec<String>> {
        let query = query::TrustBundleGet {
            partition: self.partition.clone(),
            peer: self.peer_name.clone().into(),
        };
        self.store.query(&query).map(|bundle| bundle.root_pems.clone())
    }
}

/// Returns the scope in which a side stores its imports.
fn import_scope(side: &Side) -> Scope {
    Scope::peer(&side.partition, &side.peer_name)
}

fn compare_rows(title: &str, expected: &Rows, actual: &Rows) -> Result<(), String> {
    if expected == actual {
        return Ok(());
    }
    let mut text = format!("{title}:");
    for (key, row) in expected {
        match actual.get(key) {
            None => text += &format!("\n  missing  {key}: {row}"),
            Some(other) if other != row => {
                text += &format!("\n  expected {key}: {row}\n  found    {key}: {other}");
            }
            Some(_) => {}
        }
    }
    for (key, row) in actual.iter().filter(|(key, _)| !expected.contains_key(*key)) {
        text += &format!("\n  extra    {key}: {row}");
    }
    Err(text)
}

fn instance_key(service: &NodeService, node: &Node) -> String {
    let NodeService { namespace, service: name, id, .. } = service;
    format!("{namespace} {name} on {} as {id}", node.node).to_lowercase()
}

fn instance_rows(store: &Store, scope: &Scope) -> Rows {
    let query = query::InstanceList { scope: scope.clone(), namespace: ALL_NAMESPACES.into() };
    let rows = store.query(&query);
    let row = |row: &CheckServiceNode| {
        let checks: Vec<String> =
            row.checks.iter().map(|check| format!("{}={}", check.check_id, check.status)).collect();
        (
            instance_key(&row.service, &row.node),
            format!("{} checks {checks:?}", format_service(&row.service)),
        )
    };
    rows.iter().map(row).collect()
}

fn imported_rows(side: &Side) -> Rows {
    let query = query::InstanceList { scope: import_scope(side), namespace: ALL_NAMESPACES.into() };
    let rows = side.store.query(&query);
    let row = |row: &CheckServiceNode| {
        let check = match row.checks.as_slice() {
            [] => None,
            [check] => Some((check.check_id.to_string(), check.status.to_string())),
            many => Some((format!("{} checks", many.len()), String::new())),
        };
        (
            instance_key(&row.service, &row.node),
            format!("{} check={check:?}", format_service(&row.service)),
        )
    };
    rows.iter().map(row).collect()
}

/// Computes the instance rows that the peer of `side` must have imported, without using the
/// exporter code under test.
fn exported_rows(side: &Side, names: &[QualifiedName]) -> Rows {
    let reader = Reader::new(&side.store);
    let mut rows = Rows::new();
    for name in names {
        for instance in reader.exported_instances(&side.partition, name) {
            let id = &instance.service.id;
            let text = format!(
                "{} check={:?}",
                format_service(&instance.service),
                overall_check(&instance, id)
            );
            rows.insert(instance_key(&instance.service, &instance.node), text);
        }
    }
    for (name, index, gateway) in proxy_instances(side, names) {
        let sidecars = reader.sidecars(&side.partition, &name);
        let QualifiedName { namespace, name } = name;
        let mut service = NodeService::clone(&gateway.service);
        service.kind = "connect-proxy".into();
        service.service = format!("{name}-sidecar-proxy").into();
        service.id = format!("{name}-sidecar-proxy-instance-{index}").into();
        service.namespace = namespace;
        service.tags = Default::default();
        service.meta = BTreeMap::new().into();
        service.proxy.destination_service_name = name.clone();
        service.proxy.destination_service_id = format!("{name}-instance-{index}").into();
        let mut check = overall_check(&gateway, &service.id);
        if gateway.service.kind.as_str() == "mesh-gateway" {
            check = limited_by_sidecars(check, &sidecars, &service.id);
        }
        rows.insert(
            instance_key(&service, &gateway.node),
            format!("{} check={check:?}", format_service(&service)),
        );
    }
    rows
}

/// Returns the service name, instance number and endpoint of each synthetic proxy instance. The
/// endpoints are the mesh gateways, or the service's sidecars if there are no gateways.
fn proxy_instances(
    side: &Side,
    names: &[QualifiedName],
) -> Vec<(QualifiedName, usize, CheckServiceNode)> {
    if !side.connect {
        return Vec::new();
    }
    let reader = Reader::new(&side.store);
    let gateways = reader.mesh_gateways(&side.partition);
    let mut proxies = Vec::new();
    let mut folded = BTreeSet::new();
    for name in names.iter().filter(|name| reader.has_proxy(&side.partition, name)) {
        let folded_name = (name.namespace.clone(), name.name.to_lowercase());
        if name.name.ends_with("-sidecar-proxy") || !folded.insert(folded_name) {
            continue;
        }
        let mut endpoints = match &gateways[..] {
            [] => reader.sidecars(&side.partition, name),
            gateways => gateways.to_vec(),
        };
        endpoints.sort_by_key(|row| (row.node.node.clone(), row.service.id.clone()));
        for (index, endpoints) in endpoints.into_iter().enumerate() {
            proxies.push((name.clone(), index, endpoints));
        }
    }
    proxies
}

fn exported_nodes(side: &Side, names: &[QualifiedName]) -> Rows {
    let reader = Reader::new(&side.store);
    let service_rows =
        names.iter().flat_map(|name| reader.exported_instances(&side.partition, name));
    let proxy_rows = proxy_instances(side, names).into_iter().map(|(_, _, gateway)| gateway);
    service_rows.chain(proxy_rows).map(|row| node_row(&row.node)).collect()
}

fn node_rows(side: &Side, scope: &Scope) -> Rows {
    side.store.query(&query::NodeList { scope: scope.clone() }).iter().map(node_row).collect()
}

fn node_row(node: &Arc<Node>) -> (String, String) {
    let Node { node, address, datacenter, tagged_addresses, meta, .. } = &**node;
    // Protobuf does not distinguish an empty map from an absent one.
    let (tagged_addresses, meta) = (&**tagged_addresses, &**meta);
    (node.to_lowercase(), format!("{node} {address} {datacenter} {tagged_addresses:?} {meta:?}"))
}

fn checks(store: &Store, scope: &Scope) -> Rows {
    let query = query::ChecksInState {
        scope: scope.clone(),
        namespace: ALL_NAMESPACES.into(),
        state: "any".into(),
    };
    let checks = store.query(&query);
    let row = |check: &Arc<model::HealthCheck>| {
        let key = format!("{} {} {}", check.node, check.namespace, check.check_id);
        (key.to_lowercase(), format!("{} {}", check.service_id, check.status))
    };
    checks.iter().map(row).collect()
}

fn format_service(service: &NodeService) -> String {
    let NodeService { kind, id, tags, address, port, meta, weights, .. } = service;
    let (meta, proxy) = (&**meta, &service.proxy);
    let destination = (&proxy.destination_service_name, &proxy.destination_service_id);
    format!(
        "kind={kind:?} id={id} tags={tags:?} at={address}:{port} meta={meta:?} weights={weights:?} \
         to={destination:?}"
    )
}

/// Returns the ID and status of the expected aggregate check, or `None` if the instance has no
/// checks. The status is `maintenance` if there is a maintenance check, and otherwise the worst
/// check status.
fn overall_check(instance: &CheckServiceNode, id: &str) -> Option<(String, String)> {
    let by_severity = [CheckStatus::Passing, CheckStatus::Warning, CheckStatus::Critical];
    let has_status = |status: &CheckStatus| {
        instance.checks.iter().any(|check| check.status.as_str() == status.as_str())
    };
    let status = by_severity.iter().rev().find(|status| has_status(status))?.as_str();
    let in_maintenance = instance.checks.iter().any(|check| check.check_id.starts_with("_"));
    let status = if in_maintenance { "maintenance" } else { status };
    Some((format!("{id}:overall-check"), status.to_owned()))
}

/// Lowers a gateway's check to the best status among the service's sidecars.
fn limited_by_sidecars(
    check: Option<(String, String)>,
    sidecars: &[CheckServiceNode],
    id: &str,
) -> Option<(String, String)> {
    let best = sidecars.iter().map(CheckServiceNode::status).min().unwrap();
    let best = best.min(CheckStatus::Critical);
    let own = check.as_ref().map(|(_, status)| CheckStatus::parse(status).unwrap());
    if best > own.unwrap_or(CheckStatus::Passing) {
        Some((format!("{id}:overall-check"), best.as_str().to_owned()))
    } else {
        check
    }
}
