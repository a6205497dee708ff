//! Runs requests in lockstep on two sides that differ only in the program of their servers.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use product_tests::binary::{self, Build};
use product_tests::poll::{self, WAIT_TIMEOUT};
use serde_json::Value;

use crate::compare::compare;
use crate::difference::Difference;
use crate::mask::Normalizer;
use crate::names::NameSet;
use crate::pair::ClusterPair;
use crate::replay::{StepOutcome, substitute_tokens, token_pairs};
use crate::report::Report;
use crate::servers::{MANAGEMENT_TOKEN, Servers};
use crate::step::{Cluster, Request, Response, Step};
use crate::table::KnownDifferences;

/// Environment variable with another Consul release for the client agents of both sides.
const CLIENT_ENV: &str = "CONSUL_ORACLE_CLIENT";
/// Maximum time for which a read is repeated until both sides agree. Consul batches coordinates.
const RETRY_TIMEOUT: Duration = Duration::from_secs(8);
/// Total time of unsuccessful retries, after which a failing test stops waiting.
const MAX_FAILED_RETRY_TIME: Duration = Duration::from_secs(30);
/// Paths of the lists that are shuffled, or ordered by a random ID.
const UNORDERED: [&str; 4] = ["/v1/acl/", "/v1/session/", "/v1/query", "/v1/agent/members"];

pub(super) fn read_data(file: &str) -> String {
    std::fs::read_to_string(project::path(format!("tests/data/golden/consul-clients/{file}")))
        .unwrap()
}

/// Two clusters, each with one server and one of Consul's client agents.
pub(super) struct Side {
    pub(super) pair: ClusterPair,
    /// Placeholders in requests, with this side's values: peering tokens, IDs and indexes.
    values: BTreeMap<String, String>,
}

impl Side {
    pub(super) fn on_proconsul(default_policy: Option<&'static str>) -> Self {
        Self::start(binary::path(Build::Plain).unwrap(), default_policy)
    }

    fn start(binary: PathBuf, default_policy: Option<&'static str>) -> Self {
        let client = binary::path_from_env(CLIENT_ENV).map_or_else(binary::oracle, Result::unwrap);
        let servers = Servers { binary, default_policy };
        let pair = ClusterPair::start_with(client, Some(&servers), NameSet::A);
        let side = Self { pair: pair.unwrap_or_else(|e| panic!("{e}")), values: BTreeMap::new() };
        side.wait_for("/v1/catalog/node/alpha-node", "lan_ipv4");
        side.wait_for("/v1/health/node/alpha-node", "serfHealth");
        side
    }

    fn manage(&self, line: &str) -> Result<String, String> {
        match self.pair.execute_as(Some(MANAGEMENT_TOKEN), Cluster::Alpha, &parse(line))? {
            Response::Http { status: 200, body, .. } => Ok(body),
            other => Err(format!("{line}: {other:?}")),
        }
    }

    /// Sends a request that must succeed.
    pub(super) fn prepare(&self, line: &str) {
        self.manage(line).unwrap();
    }

    pub(super) fn wait_for(&self, path: &str, text: &str) {
        let attempt = || {
            let body = self.manage(&format!("GET {path}"))?;
            if body.contains(text) { Ok(()) } else { Err(body) }
        };
        poll::until(WAIT_TIMEOUT, attempt).unwrap();
    }

    fn send(&mut self, token: &str, cluster: Cluster, request: &Request) -> Response {
        let values: Vec<_> = self.values.clone().into_iter().collect();
        let mut request = substitute_tokens(request, &values);
        if let Request::Http { path, .. } = &mut request {
            *path = values.iter().fold(path.clone(), |path, (from, to)| path.replace(from, to));
        }
        let token = Some(token).filter(|token| !token.is_empty());
        let mut response = self.pair.execute_as(token, cluster, &request).unwrap();
        if let (Request::Http { path, .. }, Response::Http { body, .. }) = (&request, &mut response)
            && let Ok(mut json) = serde_json::from_str::<Value>(body)
        {
            let (name, value) = match path.as_str() {
                "/v1/session/create" => ("$SESSION", json["ID"].as_str().map(str::to_owned)),
                "/v1/query" => ("$QUERY", json["ID"].as_str().map(str::to_owned)),
                _ => ("$INDEX", json[0].get("ModifyIndex").map(Value::to_string)),
            };
            self.values.extend(value.map(|value| (name.to_owned(), value)));
            if UNORDERED.iter().any(|prefix| path.starts_with(prefix)) {
                let pointer = if json.is_array() { "" } else { "/Nodes" };
                if let Some(Value::Array(rows)) = json.pointer_mut(pointer) {
                    rows.sort_by_cached_key(|row| self.pair.normalizer.mask(&row.to_string()));
                }
                *body = json.to_string();
            }
        }
        response
    }
}

/// Parses `METHOD PATH BODY` or `DIG NAME TYPE`.
fn parse(line: &str) -> Request {
    let mut words = line.splitn(3, ' ').map(str::to_owned);
    let [method, path, body] = std::array::from_fn(|_| words.next().unwrap_or_default());
    if method == "DIG" {
        Request::Dig { name: path, kind: body }
    } else {
        Request::Http { method, path, body }
    }
}

pub(super) struct Comparison {
    /// The side with Consul's servers, and the one with Proconsul's.
    pub(super) sides: [Side; 2],
    /// Maps the ports of the second side to those of the first.
    normalizer: Normalizer,
    table: KnownDifferences,
    outcomes: Vec<StepOutcome>,
    failed_retry_time: Duration,
}

impl Comparison {
    /// Starts both sides. `heading` selects the section of the known differences.
    pub(super) fn start(heading: &str, default_policy: Option<&'static str>) -> Self {
        let page = read_data("differences.md");
        let section = page.split("\n## ").find(|section| section.starts_with(heading)).unwrap();
        let table = KnownDifferences::parse(section).unwrap();
        let consul = Side::start(binary::oracle(), default_policy);
        let ours = Side::on_proconsul(default_policy);
        let mut normalizer = Normalizer { dir: None, ..ours.pair.normalizer.clone() };
        for port in normalizer.ports.values_mut() {
            let mut ports = consul.pair.normalizer.ports.iter();
            *port = *ports.find(|(_, recorded)| **recorded == *port).unwrap().0;
        }
        let sides = [consul, ours];
        Self { sides, normalizer, table, outcomes: Vec::new(), failed_retry_time: Duration::ZERO }
    }

    pub(super) fn run_step(&mut self, step: &Step) {
        let (responses, differences) =
            self.exchange(&step.id, "", step.cluster, &step.request, step.is_repeatable());
        for (side, response) in self.sides.iter_mut().zip(&responses) {
            side.values.extend(token_pairs(&step.response, response));
        }
        let chapter = step.chapter().to_owned();
        self.outcomes.push(StepOutcome { id: step.id.clone(), chapter, differences });
    }

    /// Sends a request once with each named token, each time after `setup`.
    pub(super) fn run_line(
        &mut self,
        chapter: &str,
        line: &str,
        tokens: &[(&str, &str)],
        setup: Option<&str>,
    ) {
        let is_read = line.starts_with("GET ") || line.starts_with("DIG ");
        for (name, token) in tokens {
            if let Some(setup) = setup {
                // A setup that fails on one side shows in the response that is compared.
                self.sides.iter().for_each(|side| drop(side.manage(setup)));
            }
            let id = format!("{line} as {name}");
            let request = parse(&line.replace("NEW", &format!("new-{}", self.outcomes.len())));
            let (_, differences) = self.exchange(&id, token, Cluster::Alpha, &request, is_read);
            self.outcomes.push(StepOutcome { id, chapter: chapter.to_owned(), differences });
        }
    }

    fn exchange(
        &mut self,
        id: &str,
        token: &str,
        cluster: Cluster,
        request: &Request,
        is_repeatable: bool,
    ) -> ([Response; 2], Vec<Difference>) {
        let may_retry = is_repeatable && self.failed_retry_time < MAX_FAILED_RETRY_TIME;
        let started = Instant::now();
        let outcome = poll::until(if may_retry { RETRY_TIMEOUT } else { Duration::ZERO }, || {
            let responses = self.sides.each_mut().map(|side| side.send(token, cluster, request));
            let found = differences(request, &responses, &self.normalizer);
            let is_expected = self.table.unlisted(id, &found).is_empty();
            let attempt = Box::new((responses, found));
            if is_expected { Ok(attempt) } else { Err(attempt) }
        });
        *outcome.unwrap_or_else(|last| {
            self.failed_retry_time += started.elapsed();
            last
        })
    }

    pub(super) fn finish(self) {
        let report = Report::new(&self.outcomes, self.table);
        product_tests::print_notice(report.to_string().trim_end());
        // Which of the listed differences occur depends on the release and the seed.
        assert!(!report.has_unlisted(), "responses differ from those on Consul's servers");
    }
}

/// Like [`compare`], but names a changed status and a changed error message precisely, so that
/// listing one accepts nothing else.
fn differences(
    request: &Request,
    [consul, ours]: &[Response; 2],
    normalizer: &Normalizer,
) -> Vec<Difference> {
    let mut found = compare(request, consul, ours, normalizer);
    if let Response::Http { status, body, .. } = consul
        && let Response::Http { status: our_status, body: our_body, .. } = ours
    {
        if status != our_status {
            let location = format!("status {status} to {our_status}");
            return vec![Difference::changed(&location, &format!("{body:.120}"), our_body)];
        }
        for difference in found.iter_mut().filter(|_| *status >= 400) {
            difference.location = difference.location.replacen("body", "message", 1);
        }
    }
    found
}
