//! Random changes to a working pair of clusters, after each of which the trace and `doctor` must
//! agree with real calls. So must the [preview](prediction) of each write that can have one.
//!
//! A seed decides the layout of a [pair](pair::Pair) and its [changes](change::Change). Calls run
//! all the time, and they alone decide which verdicts are [right](agreement). `cargo xtask changes`
//! runs the long version.

mod agreement;
mod application;
mod caller;
mod change;
mod diagnosis;
mod exception;
mod healthy;
mod pair;
mod prediction;
mod tally;

use std::time::{Duration, Instant};

use product_tests::cluster::WAIT_TIMEOUT;
use product_tests::random::Random;
use product_tests::scratch::Scratch;
use product_tests::{poll, print_notice};

use agreement::{Observation, Outcome, TRACE_INTERVAL, Timing};
use change::{Change, Generator, Step};
use diagnosis::Verdict;
use pair::{Layout, Pair};
use prediction::{Accuracy, Prediction};
use tally::Tally;

/// Other tests compete for the cores, so only the long run enforces the budget of 10 seconds.
#[test]
fn trace_agrees_with_calls_after_a_few_changes() {
    let timing = Timing { hold: Duration::from_secs(7), deadline: Duration::from_secs(40) };
    run_seeds(&[8, 83, 118], 4, timing, |_| {});
}

#[test]
#[ignore = "release: changes"]
fn trace_agrees_with_calls_within_ten_seconds() {
    let setting =
        |name, default: u64| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let first = setting("GENERATED_SEED", 1);
    let seeds: Vec<u64> = (first..first + setting("GENERATED_SEEDS", 8)).collect();
    let budget = Duration::from_secs(10);
    let timing = Timing { hold: budget, deadline: budget };
    run_seeds(&seeds, setting("GENERATED_CHANGES", 25), timing, print_notice);
}

/// Runs the seeds concurrently, because each of them mostly waits.
fn run_seeds(seeds: &[u64], changes: u64, timing: Timing, log: fn(&str)) {
    // Skip before the threads start, so that the skip of one cannot hide the failure of another.
    product_tests::mesh::envoy::binary();
    let mut tally = Tally::default();
    std::thread::scope(|scope| {
        let start = |&seed: &u64| (seed, scope.spawn(move || run_seed(seed, changes, timing, log)));
        for (seed, thread) in seeds.iter().map(start).collect::<Vec<_>>() {
            match thread.join() {
                Ok(other) => tally.merge(other),
                Err(_) => tally.failures.push(format!("seed {seed} panicked")),
            }
        }
    });
    print_notice(&tally.to_string());
    assert!(tally.failures.is_empty(), "{}", tally.failures.join("\n\n"));
    tally.check_significance().unwrap();
}

fn run_seed(seed: u64, changes: u64, timing: Timing, log: fn(&str)) -> Tally {
    let scratch = Scratch::new(&format!("generated-{seed}")).unwrap();
    let mut random = Random::seeded(seed);
    let layout = Layout::new(seed, &mut random);
    let mut generator = Generator::new(random, layout.protocol);
    let mut pair = Pair::start(&scratch, &layout);
    let mut tally = Tally::default();
    let mut history = format!("seed {seed}: {layout:?}");
    log(&history);
    wait_until_working(&pair).unwrap_or_else(|error| panic!("seed {seed} never worked: {error}"));
    // Few random sequences would stall a response, and a short one may remove no access, so each
    // begins with these changes and their repairs.
    let fixed = [Change::stall(), Change::cut(seed)];
    let mut fixed = fixed.into_iter().flat_map(|it| [Step::Apply(it.clone()), Step::Reverse(it)]);
    for number in 1..=changes + 4 {
        let next = fixed.next().map(|step| (pair.apply(&step).unwrap(), step));
        let is_cut = matches!(next, Some((Some(_), Step::Apply(_))));
        let (prediction, step) = next.unwrap_or_else(|| apply_next(&mut generator, &mut pair, log));
        let result = agreement::measure(&pair, timing);
        let mut line = format!("{seed}.{number} {step}: {result}");
        let mut errors = Vec::from_iter(result.delay.is_none().then(|| result.last.to_string()));
        if let Some(prediction) = prediction {
            let accuracy = check_preview(&pair, &prediction, result.last.outcome, timing);
            line.push_str(&format!(", preview {accuracy:?}"));
            if accuracy.is_wrong() || (is_cut && accuracy != Accuracy::Predicted) {
                errors.push(prediction.to_string());
            }
            tally.previews.push(accuracy);
        }
        log(&line);
        history.push_str(&format!("\n  {line}"));
        if !errors.is_empty() {
            let active: Vec<_> = pair.active.iter().map(ToString::to_string).collect();
            let active = active.join("\n  ");
            let errors = errors.join("\n");
            tally.failures.push(format!("{history}\nin effect:\n  {active}\n{errors}"));
        }
        tally.results.push((line, result));
    }
    pair.reverse_all();
    if let Err(error) = wait_until_working(&pair) {
        tally.failures.push(format!("{history}\nno recovery after the last reversal: {error}"));
    }
    if let Some(failure) = tally.failures.last_mut() {
        scratch.keep_dir().unwrap();
        failure.push_str(&format!("\nlogs: {}", scratch.dir().display()));
        failure.push_str(&format!("\nreplay: cargo xtask changes --seed={seed} --seeds=1"));
    }
    tally
}

fn check_preview(pair: &Pair, prediction: &Prediction, after: Outcome, timing: Timing) -> Accuracy {
    let accuracy = prediction.check(after, &pair.caller, timing.deadline);
    let is_masked = accuracy.is_wrong() && pair.active.iter().any(Change::is_fault_outside_preview);
    if is_masked { Accuracy::Masked } else { accuracy }
}

/// Skips the steps that change nothing or that the servers reject, so that they are not counted.
fn apply_next(
    generator: &mut Generator,
    pair: &mut Pair,
    log: fn(&str),
) -> (Option<Prediction>, Step) {
    product_tests::mesh::wait("a change is accepted", || {
        let step = generator.next_step(&pair.active);
        let result =
            pair.apply(&step).inspect_err(|error| log(&format!("skipped {step}: {error}")));
        Ok((result?, step))
    })
}

/// Rules out a pair that stays broken, and a command that never says OK.
fn wait_until_working(pair: &Pair) -> Result<(), String> {
    poll::until(WAIT_TIMEOUT, || {
        // Traces without a pause would take the cores from the proxies that are starting.
        pair.caller.wait_for_call_after(Instant::now() + TRACE_INTERVAL);
        let seen = Observation::take(pair);
        let is_working = seen.outcome == Outcome::AllSucceed
            && [&seen.trace, &seen.doctor].iter().all(|it| seen.counted(it).verdict == Verdict::Ok);
        if is_working { Ok(()) } else { Err(seen.to_string()) }
    })
}
