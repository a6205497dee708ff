//! The command behind `cargo xtask sim`.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command prints its output")]

use std::{process::ExitCode, time::Instant};

use sim::{Counts, IS_REPLAYABLE, PLANTED_BUGS, PlantedBug, Scenario, Settings, migration};

const USAGE: &str = "cargo xtask sim [--operator | --deltas | --storage | --migration] [--seeds=N] [--seed=S] [--planted | --plant=BUG] [--log=FILTER]";
const DEFAULT_SEEDS: u64 = 200;
const DEFAULT_MIGRATION_SEEDS: u64 = 20;
const REPLAY_LOG: &str = "info,turmoil=off,openraft=off";
/// Number of seeds that run twice, to check that they replay. Five cover all topologies.
const REPLAYED_SEEDS: u64 = 5;

#[derive(Debug, Default)]
struct Options {
    seeds: Option<u64>,
    seed: Option<u64>,
    checks_planted: bool,
    is_migration: bool,
    settings: Settings,
}

fn main() -> ExitCode {
    let outcome = parse(std::env::args().skip(1)).and_then(|options| {
        if options.is_migration {
            run_migration(&options)
        } else if options.checks_planted {
            catch_planted(options.seed.unwrap_or(1))
        } else {
            run_seeds(options)
        }
    });
    outcome.map_or_else(
        |message| {
            eprintln!("{message}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

fn parse(mut args: impl Iterator<Item = String>) -> Result<Options, String> {
    let mut options = Options::default();
    while let Some(arg) = args.next() {
        if arg == "--planted" {
            options.checks_planted = true;
            continue;
        }
        if arg == "--migration" {
            options.is_migration = true;
            continue;
        }
        let scenarios = [
            ("--operator", Scenario::Operator),
            ("--deltas", Scenario::Deltas),
            ("--storage", Scenario::Storage),
        ];
        if let Some((_, scenario)) = scenarios.into_iter().find(|(flag, _)| arg == *flag) {
            if options.settings.scenario != Scenario::Faults {
                return Err(format!("choose only one scenario; usage: {USAGE}"));
            }
            options.settings.scenario = scenario;
            continue;
        }
        let (name, value) = match arg.split_once('=') {
            Some((name, value)) => (name, value.to_owned()),
            None => (arg.as_str(), args.next().unwrap_or_default()),
        };
        let unexpected = || format!("unexpected \"{name} {value}\"; usage: {USAGE}");
        let number = value.parse::<u64>().ok();
        match name {
            "--seeds" => options.seeds = Some(number.filter(|n| *n > 0).ok_or_else(unexpected)?),
            "--seed" => options.seed = Some(number.ok_or_else(unexpected)?),
            "--plant" => options.settings.planted = Some(parse_bug(&value)?),
            "--log" if !value.is_empty() => options.settings.log = Some(value),
            _ => return Err(unexpected()),
        }
    }
    let Settings { scenario, planted, log } = &options.settings;
    if options.checks_planted
        && (*scenario != Scenario::Faults
            || options.seeds.is_some()
            || planted.is_some()
            || log.is_some())
    {
        return Err(format!("--planted can be combined only with --seed; usage: {USAGE}"));
    }
    if options.is_migration
        && (*scenario != Scenario::Faults
            || options.checks_planted
            || planted.is_some()
            || log.is_some())
    {
        return Err("--migration can be combined only with --seed and --seeds".into());
    }
    Ok(options)
}

fn parse_bug(name: &str) -> Result<PlantedBug, String> {
    let bugs = PLANTED_BUGS.map(|(bug, _)| bug);
    let bug = bugs.into_iter().find(|bug| format!("{bug:?}") == name);
    bug.ok_or_else(|| format!("unknown bug \"{name}\"; use one of {bugs:?}"))
}

fn run_seeds(Options { seeds, seed, mut settings, .. }: Options) -> Result<(), String> {
    let count = seeds.unwrap_or_else(|| if seed.is_some() { 1 } else { DEFAULT_SEEDS });
    if count == 1 {
        settings.log.get_or_insert_with(|| REPLAY_LOG.to_owned());
    }
    let plant = settings.planted.map(|bug| format!(" --plant={bug:?}")).unwrap_or_default();
    let command = settings.scenario.command();
    let (start, mut counts, mut failures) = (Instant::now(), Counts::default(), 0);
    for position in 0..count {
        let seed = seed.unwrap_or(1).wrapping_add(position);
        let report = sim::run(seed, &settings);
        counts += &report.counts;
        if let Some(violation) = &report.violation {
            failures += 1;
            println!("seed {seed} failed: {violation}\n  replay: {command} --seed={seed}{plant}");
        }
        if IS_REPLAYABLE && position < REPLAYED_SEEDS {
            let again = sim::run(seed, &Settings { log: None, ..settings.clone() });
            if again.trace != report.trace {
                return Err(format!("seed {seed} does not replay: its two runs differ"));
            }
            println!("seed {seed} gave the trace {:016x} twice", report.trace);
        }
        if (position + 1) % 100 == 0 {
            eprintln!("{} seeds, {failures} failed, {} s", position + 1, start.elapsed().as_secs());
        }
    }
    counts.0.iter().for_each(|(name, count)| println!("{count:>10} {name}"));
    if failures > 0 {
        return Err(format!("{failures} of {count} seeds failed"));
    }
    println!("{count} of {count} seeds passed in {} s", start.elapsed().as_secs());
    Ok(())
}

fn run_migration(Options { seeds, seed, .. }: &Options) -> Result<(), String> {
    for bug in migration::Bug::ALL {
        println!("{bug:?} is caught: {}", migration::catch(bug)?);
    }
    let count = seeds.unwrap_or_else(|| if seed.is_some() { 1 } else { DEFAULT_MIGRATION_SEEDS });
    for seed in (0..count).map(|position| seed.unwrap_or(1).wrapping_add(position)) {
        println!("seed {seed}: {} runs passed", migration::check(seed)?);
    }
    Ok(())
}

fn catch_planted(first_seed: u64) -> Result<(), String> {
    for (bug, check) in PLANTED_BUGS {
        let (seed, violation) = sim::catch(bug, check, first_seed)?;
        println!("{bug:?} is caught by seed {seed}: {violation}");
        let command = Scenario::of(check).command();
        println!("  replay: {command} --seed={seed} --plant={bug:?}");
    }
    Ok(())
}
