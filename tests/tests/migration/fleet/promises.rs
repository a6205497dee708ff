//! The properties that must hold after each stage. A run reports all violations together.

use std::fmt::Debug;
use std::path::Path;
use std::time::{Duration, Instant};

use product_tests::process::Process;
use product_tests::{log, poll};
use serde_json::{Value, json};

use super::hosts::{Api, CLIENT, CLIENTS, Hosts, PEER, TIMEOUT};
use super::load::{self, PRELOADED_INSTANCES, PRELOADED_KEYS, ROUTES, Worker};

/// TTL of the sessions of `consul lock`.
const SESSION_TTL_SECS: u32 = 15;
/// Consul ends a session after twice its TTL.
const SESSION_EXPIRY: Duration = Duration::from_secs(2 * SESSION_TTL_SECS as u64);
const WEB_ADMIN: Api = Api("10.1.0.11:19004");

/// Values that no stage may change, by path and JSON pointer.
const CONSTANTS: [(Api, &str, &str); 5] = [
    (CLIENT, "connect/ca/roots", "/ActiveRootID"),
    (CLIENT, "connect/ca/roots", "/TrustDomain"),
    (CLIENT, "peering/west", "/ID"),
    (PEER, "peering/east", "/ID"),
    (CLIENT, "config/service-intentions/api", "/Sources"),
];

pub(super) struct Promises<'a> {
    hosts: &'a Hosts,
    is_preloaded: bool,
    writers: [Worker; 2],
    callers: [Worker; 3],
    resolvers: [Worker; 2],
    /// Each `consul lock` process with its session.
    jobs: [(Process, Value); 2],
    constants: [Value; 5],
    /// Secrets from earlier stages, with the status of a request that reads the token itself.
    tokens: Vec<(String, u16)>,
    /// Index of the service `probe` that a blocking reader saw in the previous stage.
    probe_index: u64,
    stage_started: Instant,
    pub(super) violations: Vec<String>,
}

impl<'a> Promises<'a> {
    /// Waits until the fleet works, and starts the load.
    pub(super) fn start(hosts: &'a Hosts) -> Self {
        let is_preloaded = std::env::var_os("FLEET_PRELOAD").is_some();
        if is_preloaded {
            load::preload().unwrap();
        }
        for (route, upstream, port) in ROUTES {
            poll::until(TIMEOUT, || load::call(upstream, port)).expect(route);
        }
        let rules = r#"service "api" { policy = "read" } node_prefix "" { policy = "read" }"#;
        CLIENT.put("acl/policy", &json!({"Name": "dns", "Rules": rules})).unwrap();
        let anonymous = "acl/token/00000000-0000-0000-0000-000000000002";
        CLIENT.put(anonymous, &json!({"Policies": [{"Name": "dns"}]})).unwrap();
        for client in CLIENTS {
            poll::until(TIMEOUT, || load::look_up(client)).unwrap();
        }
        let jobs = ["client1", "client2"].map(|host| {
            let script = format!("exec consul lock {host} 'tail -f --pid $PPID /dev/null'");
            let job = hosts.spawn(host, host, &script);
            (job, poll::until(TIMEOUT, || lock_holder(host)).unwrap())
        });
        Self {
            hosts,
            is_preloaded,
            writers: CLIENTS.map(Worker::writer),
            callers: ROUTES.map(|(_, upstream, port)| Worker::caller(upstream, port)),
            // Consul's agent fails a lookup at once for each stopped server that it tries first.
            resolvers: CLIENTS.map(|client| Worker::resolver(client, hosts.servers)),
            jobs,
            constants: CONSTANTS.map(|(api, path, pointer)| field(api, path, pointer).unwrap()),
            tokens: Vec::new(),
            probe_index: 1,
            stage_started: Instant::now(),
            violations: Vec::new(),
        }
    }

    pub(super) fn require(&mut self, promise: &str, outcome: Result<(), String>) {
        if let Err(error) = outcome {
            self.hosts.report(&format!("VIOLATED {promise}: {error}"));
            self.violations.push(format!("{promise}: {error}"));
        }
    }

    /// Waits until a lock job ends, for at most the time after which an unrenewed session expires.
    pub(super) fn wait_for_unrenewed_sessions(&mut self) {
        let expiry = Instant::now() + SESSION_EXPIRY;
        poll::repeat_while(|| {
            Instant::now() < expiry
                && self.jobs.iter_mut().all(|(job, _)| job.exit_status().is_none())
        });
    }

    /// Checks all promises at the end of a stage, after which the servers must run `binary`.
    pub(super) fn verify(&mut self, stage: &str, binary: &Path) {
        let mut outcomes = vec![("all servers vote", self.verify_servers(binary))];
        for (writer, client) in self.writers.iter().zip(CLIENTS) {
            outcomes.push(("no acknowledged write is lost", writer.verify_writes(client)));
        }
        outcomes.push(("blocking readers resume", self.verify_reader(stage)));
        outcomes.push(("the peering replicates", verify_peering(stage)));
        outcomes.push(("Envoy receives changes", self.verify_envoy()));
        outcomes.push(("ACLs are enforced", self.verify_acls()));
        let leaf = field(CLIENT, &format!("agent/connect/ca/leaf/{stage}"), "/CertPEM");
        outcomes.push(("the CA signs", leaf.map(drop)));
        for ((api, path, pointer), expected) in CONSTANTS.into_iter().zip(&self.constants) {
            outcomes.push((path, equal(field(api, path, pointer), expected.clone())));
        }
        if self.is_preloaded {
            let expected = (PRELOADED_KEYS, PRELOADED_INSTANCES);
            outcomes.push(("preloaded data remains", equal(load::count_preloaded(), expected)));
        }
        // Lock jobs end under Consul too if a single server restarts, or if writes pause for longer
        // than their sessions' TTL.
        let keeps_locks = self.hosts.servers > 1 && self.hosts.restart_secs < SESSION_TTL_SECS;
        for (job, session) in self.jobs.iter_mut().filter(|_| keeps_locks) {
            let running = job.exit_status().map_or(Ok(()), |_| Err(job.log()));
            outcomes.push(("lock jobs keep running", running));
            outcomes.push(("locks stay held", equal(lock_holder(job.name()), session.clone())));
        }
        let since = std::mem::replace(&mut self.stage_started, Instant::now());
        for (caller, (route, upstream, port)) in self.callers.iter().zip(ROUTES) {
            let calls = self.summarize(&format!("{stage}: calls {route}"), caller, since);
            outcomes.push(("no mesh call fails", calls.and_then(|()| load::call(upstream, port))));
        }
        for resolver in self.resolvers.iter().filter(|_| self.hosts.servers > 1) {
            let lookups = self.summarize(&format!("{stage}: DNS lookups"), resolver, since);
            outcomes.push(("every DNS lookup is answered", lookups));
        }
        for writer in &self.writers {
            // Writes may fail, as they do when Consul's leader restarts.
            drop(self.summarize(&format!("{stage}: writes"), writer, since));
        }
        for (promise, outcome) in outcomes {
            self.require(&format!("{stage}: {promise}"), outcome);
        }
    }

    /// Reports a worker's attempts in this stage, and returns the first failure.
    fn summarize(&self, name: &str, worker: &Worker, since: Instant) -> Result<(), String> {
        let mut attempts = worker.attempts();
        attempts.retain(|attempt| attempt.ended >= since);
        let total = attempts.len();
        attempts.retain(|attempt| attempt.result.is_err());
        let pause = worker.longest_pause(since).as_secs_f64();
        let text =
            format!("{name}: {} of {total} failed, longest pause {pause:.1} s", attempts.len());
        self.hosts.report(&text);
        let Some(first) = attempts.first() else { return Ok(()) };
        Err(format!("{text}; at {:.1?}: {:?}", first.ended - self.hosts.started, first.result))
    }

    fn verify_servers(&self, binary: &Path) -> Result<(), String> {
        for host in (1..=self.hosts.servers).map(|n| format!("server{n}")) {
            if let Some(line) = log::find_panic_line(&self.hosts.agent_log(&host)) {
                return Err(format!("{host}: {line}"));
            }
            if !self.hosts.runs(&host, binary) {
                return Err(format!("{host} does not run {}", binary.display()));
            }
        }
        poll::until(TIMEOUT, || {
            let health = field(CLIENT, "operator/autopilot/health", "/Servers")?;
            let servers = health.as_array().into_iter().flatten();
            let voters = servers.filter(|row| row["Voter"] == true && row["Healthy"] == true);
            equal(Ok(voters.count()), self.hosts.servers)
        })
    }

    /// Registers an instance at one client agent, and waits for it on the other's stream.
    fn verify_reader(&mut self, stage: &str) -> Result<(), String> {
        register_probe(CLIENTS[1], stage)?;
        let line = format!("GET /v1/health/service/probe?wait=5s&index={}", self.probe_index);
        self.probe_index = poll::until(TIMEOUT, || {
            let reply = CLIENT.send_ok(&line, "")?;
            contains_probe(&reply.json(), stage)?;
            let index = reply.header("X-Consul-Index").and_then(|index| index.parse::<u64>().ok());
            index.filter(|index| *index > self.probe_index).ok_or_else(|| format!("{index:?}"))
        })?;
        Ok(())
    }

    /// Changes a setting, because calls also succeed through an Envoy whose updates have stopped.
    fn verify_envoy(&self) -> Result<(), String> {
        let timeout = format!("{}s", 1000 + self.hosts.started.elapsed().as_secs());
        let entry = json!({"Kind": "service-resolver", "Name": "api", "ConnectTimeout": timeout});
        CLIENT.put("config", &entry)?;
        poll::until(TIMEOUT, || {
            let clusters =
                WEB_ADMIN.send("", "GET /config_dump?resource=dynamic_active_clusters", "");
            equal(Ok(clusters?.body.contains(&format!("\"{timeout}\""))), true)
        })
    }

    /// Checks the tokens of earlier stages, then revokes the newest and creates two.
    fn verify_acls(&mut self) -> Result<(), String> {
        let status = |token: &str, line| CLIENT.send(token, line, "").map(|reply| reply.status);
        equal(status("", "PUT /v1/acl/bootstrap"), 403)?;
        equal(status("", "PUT /v1/kv/denied"), 403)?;
        for (secret, expected) in &self.tokens {
            equal(status(secret, "GET /v1/acl/token/self"), *expected)?;
            equal(status(secret, "PUT /v1/kv/denied"), 403)?;
        }
        if let Some((secret, expected)) = self.tokens.last_mut() {
            let token = CLIENT.send(secret, "GET /v1/acl/token/self", "")?.json();
            let accessor = token["AccessorID"].as_str().ok_or("no AccessorID")?;
            CLIENT.send_ok(&format!("DELETE /v1/acl/token/{accessor}"), "")?;
            *expected = 403;
        }
        for _ in 0..2 {
            let token = CLIENT.put("acl/token", &json!({"Policies": [{"Name": "gateway"}]}))?;
            self.tokens.push((token["SecretID"].as_str().ok_or("no SecretID")?.to_owned(), 200));
        }
        Ok(())
    }
}

pub(super) fn equal<T: PartialEq + Debug>(
    found: Result<T, String>,
    expected: T,
) -> Result<(), String> {
    match found? {
        found if found == expected => Ok(()),
        found => Err(format!("expected {expected:?}, found {found:?}")),
    }
}

pub(super) fn field(api: Api, path: &str, pointer: &str) -> Result<Value, String> {
    let body = api.get(path)?;
    body.pointer(pointer).cloned().ok_or_else(|| format!("{path} lacks {pointer}: {body}"))
}

fn lock_holder(prefix: &str) -> Result<Value, String> {
    field(CLIENT, &format!("kv/{prefix}/.lock"), "/0/Session")
}

fn register_probe(agent: Api, id: &str) -> Result<(), String> {
    agent.put("agent/service/register", &json!({"Name": "probe", "ID": id})).map(drop)
}

fn contains_probe(rows: &Value, id: &str) -> Result<(), String> {
    let found = rows.as_array().into_iter().flatten().any(|row| row["Service"]["ID"] == id);
    if found { Ok(()) } else { Err(format!("the instance {id} is missing")) }
}

/// Requires that this stage's instances arrive in both directions.
fn verify_peering(stage: &str) -> Result<(), String> {
    register_probe(PEER, stage)?;
    poll::until(TIMEOUT, || {
        [(CLIENT, "west"), (PEER, "east")].into_iter().try_for_each(|(importer, peer)| {
            let rows = importer.get(&format!("health/service/probe?peer={peer}"))?;
            contains_probe(&rows, stage).map_err(|error| format!("from {peer}: {error}"))
        })
    })
}
