//! One run: the set-up, the upgrade, the rounds and the final checks.
//!
//! The KV load and the calls never stop. The churn and the bad clients pause for the end of each
//! round, because the catalogs must hold still to be compared, and because `consul doctor` rightly
//! reports their sidecars that never start.

use std::panic::{self, AssertUnwindSafe};
use std::time::{Duration, Instant};

use product_tests::random::Random;
use product_tests::scratch::Scratch;

use crate::calls::{self, Arrivals};
use crate::firewall::Firewall;
use crate::kv::KvLoad;
use crate::load::{self, Tally};
use crate::mesh::{self, OtherCallers};
use crate::node::{Cluster, Node};
use crate::paths::PathCalls;
use crate::schedule::{Fault, Plan, Schedule};
use crate::service::Route;
use crate::settings::Settings;
use crate::testbed::Testbed;
use crate::usage::{self, Usage};
use crate::{
    bad_clients, catalog, churn, doctor, faults, health, peerings, progress, replicas, setup,
    upgrade,
};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

/// Time for the churn to fill its set of live names, before a round's first sample.
const RAMP_UP: Duration = Duration::from_secs(15);

const SAMPLES_BEFORE_FAULTS: u32 = 4;
const SAMPLES_WITHOUT_FAULTS: u32 = 24;

pub(crate) fn run(settings: Settings) -> Result<(), String> {
    let launched = Instant::now();
    let scratch = Scratch::new("run").map_err(|e| format!("cannot create a directory: {e}"))?;
    // The process outside the namespaces removes the directory.
    scratch.keep_dir().map_err(|e| e.to_string())?;
    let minutes = settings.duration.as_secs() / 60;
    progress::print(&format!("{minutes} minutes of rounds with seed {}", settings.seed));
    let testbed = Testbed::create(scratch, settings)?;
    progress::print(&format!("the logs are in {}", testbed.log_dir().display()));
    let has_passed = catch_panic(|| run_on(&testbed))?;
    drop(testbed);
    if let Some(seconds) = usage::cpu_seconds() {
        println!("The run used {:.2} cores.", seconds / launched.elapsed().as_secs_f64());
    }
    has_passed.then_some(()).ok_or_else(|| "At least one check failed.".to_owned())
}

/// Prints the report, and returns `true` if every check has passed.
fn run_on(testbed: &Testbed) -> Result<bool, String> {
    let settings = &testbed.settings;
    let firewall = Firewall::start(testbed)?;
    let arrivals = Arrivals::start_applications(testbed)?;
    progress::print("creating east and west with the last release");
    setup::create_pair(testbed)?;

    let tally = Tally::default();
    let mut seeds = Random::seeded(settings.seed);
    let schedule = Schedule::new(&settings.kinds, seeds.next_u64());
    let loads = Cluster::PAIR.map(|cluster| KvLoad::new(testbed, cluster));
    let mut workers = calls::workers(testbed, &tally);
    workers.extend(loads.iter().flat_map(|load| load.workers(&tally, &mut seeds)));
    let mut run = Run {
        testbed,
        firewall,
        tally: &tally,
        arrivals,
        seeds,
        schedule,
        usage: Usage::default(),
        path_calls: PathCalls::default(),
        doctor_failures: Vec::new(),
        rounds_start: Instant::now(),
    };
    let rounds = load::during(workers, || catch_panic(|| run.upgrade_and_run_rounds()));
    let end = run.rounds_start.elapsed();

    progress::print("final checks\n");
    let is_complete = rounds.is_ok();
    let mut has_passed = report("rounds", rounds);
    println!("        faults: {}", run.schedule.summary());
    println!("        load: {}", tally.summary());
    println!("        silent paths: {}", run.path_calls.summary());
    if !run.doctor_failures.is_empty() {
        has_passed &= report("doctor", Err(run.doctor_failures.join("\n")));
    } else if is_complete {
        report("doctor", Ok("no finding after any recovery".to_owned()));
    }
    for load in loads {
        let subject = format!("history of {}", load.cluster);
        has_passed &= report(&subject, check_history(testbed, load, is_complete));
    }
    has_passed &= report("calls", run.arrivals.check(&Route::all(testbed.has_site()), &tally));
    if is_complete {
        has_passed &= report("denials", calls::check_denied_routes_can_work(testbed));
    }
    let intact = testbed.check_running().and_then(|()| testbed.check_logs());
    has_passed &= report("processes", intact.map(|()| "no exit, panic or divergence".to_owned()));
    for (subject, outcome) in run.usage.check(end, settings.is_optimized) {
        has_passed &= report(&subject, outcome);
    }
    for node in Node::all().filter(|node| node.is_long_lived()) {
        if let Ok(caches) = usage::describe_caches(testbed, node) {
            println!("        cache entries of {node}: {caches}");
        }
    }
    Ok(has_passed)
}

/// The remaining keys are read only after a complete run, because a cluster may otherwise be down.
fn check_history(testbed: &Testbed, load: KvLoad<'_>, is_complete: bool) -> Result<String, String> {
    let last_reads =
        if is_complete { testbed.wait("the last reads", || load.read_live_keys()) } else { Ok(()) };
    let file = testbed.log_dir().with_file_name(format!("{}-history.txt", load.cluster));
    let history = load.into_history();
    std::fs::write(&file, history.render()).map_err(|e| format!("{}: {e}", file.display()))?;
    let summary = history.check().map_err(|error| format!("{error}; see {}", file.display()))?;
    last_reads.map(|()| summary)
}

fn report(subject: &str, outcome: Result<String, String>) -> bool {
    match &outcome {
        Ok(summary) => println!("ok      {subject}: {summary}"),
        Err(cause) => println!("FAILED  {subject}: {cause}"),
    }
    outcome.is_ok()
}

/// Turns a panic into an error. The harness of the hosts panics if a command fails or hangs.
fn catch_panic<T>(body: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    panic::catch_unwind(AssertUnwindSafe(body))
        .unwrap_or_else(|_| Err("a step failed with the message above".to_owned()))
}

struct Run<'a> {
    testbed: &'a Testbed,
    firewall: Firewall<'a>,
    tally: &'a Tally,
    arrivals: Arrivals,
    seeds: Random,
    schedule: Schedule,
    usage: Usage,
    path_calls: PathCalls,
    /// Findings that outlasted their deadline. They fail the run, but do not end it.
    doctor_failures: Vec<String>,
    rounds_start: Instant,
}

impl Run<'_> {
    fn upgrade_and_run_rounds(&mut self) -> Result<String, String> {
        self.with_churn(Self::upgrade_and_add_site)?;
        let mut instances = self.check_at_rest()?;
        self.rounds_start = Instant::now();
        let mut rounds = 0;
        let mut slowest = Duration::ZERO;
        while self.rounds_start.elapsed() < self.testbed.settings.duration {
            rounds += 1;
            progress::print(&format!("round {rounds}"));
            slowest = slowest.max(self.with_churn(Self::run_round)?);
            instances += self.check_at_rest()?;
        }
        Ok(format!(
            "the upgrade and {rounds} rounds ended with equal replicas and equal catalogs \
             ({instances} instances in all); the slowest recovery took {slowest:.1?}"
        ))
    }

    fn with_churn<T>(&mut self, body: fn(&mut Self) -> Result<T, String>) -> Result<T, String> {
        let testbed = self.testbed;
        let tally = self.tally;
        let mut workers = peerings::workers(testbed, tally, self.seeds.next_u64());
        for cluster in Cluster::PAIR {
            workers.push(churn::worker(testbed, tally, cluster, self.seeds.next_u64()));
            for node in [cluster.first_server(), cluster.client()] {
                workers.extend(bad_clients::workers(testbed, tally, node, &mut self.seeds));
            }
        }
        // Print a failure at once, because workers may take minutes to end while an agent is down.
        load::during(workers, || {
            body(self).inspect_err(|e| progress::print(&format!("FAILED: {e}")))
        })
    }

    fn upgrade_and_add_site(&mut self) -> Result<(), String> {
        progress::print("waiting for the load to succeed on the last release");
        health::wait_for_recovery(self.testbed, self.tally, Instant::now())?;
        progress::print("upgrading");
        upgrade::run(self.testbed, self.tally)?;
        self.compare_replicas()?;
        progress::print("adding the outbound-only site");
        setup::add_site(self.testbed)?;
        health::wait_for_recovery(self.testbed, self.tally, Instant::now())
    }

    /// Returns the time from the repair of the faults to the recovery.
    fn run_round(&mut self) -> Result<Duration, String> {
        let testbed = self.testbed;
        let start = Instant::now();
        let plans = self.schedule.next_round();
        self.sample_usage(plans.is_empty())?;
        plans.iter().try_for_each(|plan| health::make_leader(testbed, plan.leader))?;
        health::wait_for_recovery(testbed, self.tally, start)?;
        let mut recovery = Duration::ZERO;
        if !plans.is_empty() {
            self.apply(&plans)?;
            let repaired = Instant::now();
            health::wait_for_recovery(testbed, self.tally, repaired)?;
            recovery = repaired.elapsed();
            progress::print(&format!("  recovered in {recovery:.1?}"));
        }
        self.compare_replicas()?;
        Ok(recovery)
    }

    /// Lets the load run undisturbed. A leader uses more resources than a follower, so the servers
    /// that are never killed lead meanwhile.
    fn sample_usage(&mut self, is_soak: bool) -> Result<(), String> {
        let testbed = self.testbed;
        Cluster::PAIR.iter().try_for_each(|it| health::make_leader(testbed, it.first_server()))?;
        std::thread::sleep(RAMP_UP);
        testbed.wait("active peerings", || health::check_peerings(testbed))?;
        let samples = if is_soak { SAMPLES_WITHOUT_FAULTS } else { SAMPLES_BEFORE_FAULTS };
        for _ in 0..samples {
            std::thread::sleep(SAMPLE_INTERVAL);
            testbed.check_running()?;
            self.usage.sample(testbed, self.rounds_start.elapsed());
            if is_soak {
                health::check_peerings(testbed).map_err(|e| format!("without any fault, {e}"))?;
            }
        }
        progress::print(&format!("  MiB: {}", self.usage.describe_latest()));
        Ok(())
    }

    /// Carries out the plans of both clusters at the same time. A silent path comes first and
    /// alone, so that the other path is known to work.
    fn apply(&mut self, plans: &[Plan]) -> Result<(), String> {
        let testbed = self.testbed;
        let mut concurrent = Vec::new();
        for plan in plans {
            if let [fault @ Fault::Silence(node, silence)] = plan.faults[..] {
                progress::print(&format!("  {fault}"));
                self.path_calls.run(testbed, node, silence)?;
            } else {
                concurrent.push(plan);
            }
        }
        let firewall = &self.firewall;
        std::thread::scope(|scope| {
            let mut threads = Vec::new();
            for plan in concurrent {
                progress::print(&format!("  {plan}"));
                threads.push(scope.spawn(move || faults::run(testbed, firewall, plan)));
            }
            threads.into_iter().try_for_each(|thread| {
                thread.join().unwrap_or_else(|payload| panic::resume_unwind(payload))
            })
        })?;
        plans.iter().for_each(|plan| self.schedule.record(plan.kind));
        Ok(())
    }

    fn compare_replicas(&self) -> Result<(), String> {
        Cluster::PAIR.into_iter().try_for_each(|it| replicas::require_equal(self.testbed, it))?;
        progress::print("  the replicas are equal");
        Ok(())
    }

    /// Runs the checks for which the churn must pause. Returns the number of instances compared.
    fn check_at_rest(&mut self) -> Result<usize, String> {
        let testbed = self.testbed;
        self.arrivals.check_none_forbidden()?;
        testbed.check_logs()?;
        let mut instances = 0;
        for &cluster in testbed.clusters() {
            let goal = format!("equal copies of the catalog of {cluster}");
            instances += testbed.wait(&goal, || catalog::compare(testbed, cluster))?;
        }
        progress::print(&format!("  the catalogs are equal, with {instances} instances"));
        for &cluster in testbed.clusters() {
            testbed
                .wait("the deletion of the churn's names", || churn::clean_up(testbed, cluster))?;
            testbed.wait("only permanent peerings", || peerings::clean_up(testbed, cluster))?;
        }
        // `doctor` accepts only a denial that names the caller. The faults run without those, so
        // that they test the default policy.
        let deny = |others| {
            testbed
                .clusters()
                .iter()
                .try_for_each(|it| mesh::write_intentions(testbed, *it, others))
        };
        deny(OtherCallers::DeniedByName)?;
        let start = Instant::now();
        let outcomes = testbed.clusters().iter().map(|it| doctor::require_ok(testbed, *it));
        let failures: Vec<String> = outcomes.filter_map(Result::err).collect();
        if failures.is_empty() {
            progress::print(&format!("  doctor has no finding after {:.1?}", start.elapsed()));
        } else {
            progress::print(&format!("FAILED: {}", failures.join("\n")));
        }
        self.doctor_failures.extend(failures);
        deny(OtherCallers::DeniedByDefault)?;
        Ok(instances)
    }
}
