//! Checks that parsing time is linear in input length, so that a small input cannot stall a server.

use std::{fmt::Write as _, time::Duration};

use fuzz::{
    TARGETS, Target,
    corpus::{self, Input},
    mutation::Rng,
    targets,
};
use rustix::time::{ClockId, clock_gettime};

/// Length of the short inputs, in bytes. The long inputs are [`LENGTH_FACTOR`] times as long.
const SHORT_INPUT_LEN: usize = 4 << 10;
const LENGTH_FACTOR: usize = 8;
/// Maximum ratio of the run time on a long input to that on a short input. The ratio is about
/// [`LENGTH_FACTOR`] for a linear parser, plus noise and cache effects, and its square for a
/// quadratic parser.
const MAX_RUN_TIME_RATIO: u32 = 20;
/// Run time below which an input is never reported as superlinear.
const NEGLIGIBLE_TIME: Duration = Duration::from_millis(400);
/// Maximum number of measurements before an input is reported as superlinear.
const MAX_ATTEMPTS: u32 = 3;
/// Number of corpus fragments tested per target. Override it with `FUZZ_PIECES=500 cargo test -p
/// fuzz --test growth`.
const FRAGMENTS_PER_TARGET: usize = 2;

/// Returns the thread CPU time that `run` spends on `input`.
fn measure_cpu_time(run: fn(&[u8]), input: &[u8]) -> Duration {
    let now = || {
        let time = clock_gettime(ClockId::ThreadCPUTime);
        Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or(0))
    };
    let start = now();
    run(input);
    now() - start
}

/// Detects superlinear growth in run time from `short` to `long`, and returns a description of the
/// timings if found. `long` must be [`LENGTH_FACTOR`] times as long as `short`.
fn detect_superlinear_growth(run: fn(&[u8]), short: &[u8], long: &[u8]) -> Option<String> {
    // Noise can only increase the measured time, so one passing attempt is enough.
    let mut text = None;
    for _ in 0..MAX_ATTEMPTS {
        let long_time = measure_cpu_time(run, long);
        if long_time < NEGLIGIBLE_TIME {
            return None;
        }
        let short_time = measure_cpu_time(run, short);
        if long_time <= short_time * MAX_RUN_TIME_RATIO {
            return None;
        }
        let (short_len, long_len) = (short.len(), long.len());
        text =
            Some(format!("{short_len} bytes take {short_time:?}, {long_len} bytes {long_time:?}"));
    }
    text
}

/// Returns `input` with the bytes at `start..end` repeated until the result is at least `length`
/// bytes long.
fn repeat_fragment(input: &[u8], start: usize, end: usize, length: usize) -> Vec<u8> {
    let mut bytes = input[..start].to_vec();
    while bytes.len() < length {
        bytes.extend_from_slice(&input[start..end]);
    }
    bytes.extend_from_slice(&input[end..]);
    bytes
}

fn check_target(target: &Target, fragments: usize) -> Vec<String> {
    let inputs: Vec<Input> = corpus::load(target.name)
        .unwrap()
        .into_iter()
        .filter(|input| input.bytes.len() > 1)
        .collect();
    let mut rng = Rng::from_name(target.name);
    let mut problems = Vec::new();
    for _ in 0..fragments {
        let Input { name, bytes } = &inputs[rng.next_below(inputs.len())];
        let start = rng.next_below(bytes.len() - 1) + 1;
        let end = start + 1 + rng.next_below((bytes.len() - start).min(40));
        let end = end.min(bytes.len());
        let short = repeat_fragment(bytes, start, end, SHORT_INPUT_LEN);
        let long = repeat_fragment(bytes, start, end, SHORT_INPUT_LEN * LENGTH_FACTOR);
        if let Some(text) = detect_superlinear_growth(target.run, &short, &long) {
            problems.push(format!("{}: {name}, {start}..{end}: {text}", target.name));
        }
    }
    problems
}

#[test]
fn repeated_fragment_costs_linear_time() {
    let fragments =
        std::env::var("FUZZ_PIECES").map_or(FRAGMENTS_PER_TARGET, |text| text.parse().unwrap());
    let problems: Vec<String> =
        TARGETS.iter().flat_map(|target| check_target(target, fragments)).collect();
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
#[ignore = "release: harness"]
fn detects_quadratic_parser() {
    let quadratic = |data: &[u8]| {
        let found = data.iter().filter(|byte| !data.contains(&byte.wrapping_add(1))).count();
        assert!(found <= data.len());
    };
    // These inputs are large enough for the quadratic parser to be slow even in an optimized build.
    let (short, long) =
        (vec![7; 4 * SHORT_INPUT_LEN], vec![7; 4 * SHORT_INPUT_LEN * LENGTH_FACTOR]);
    assert!(detect_superlinear_growth(quadratic, &short, &long).is_some());
    let linear =
        |data: &[u8]| assert!(data.iter().map(|byte| u64::from(*byte)).sum::<u64>() < u64::MAX);
    assert_eq!(detect_superlinear_growth(linear, &short, &long), None);
}

/// Builds a JSON body that contains `count` case variants of the same key.
fn key_case_variants(count: usize) -> Vec<u8> {
    let mut body = String::from("{");
    for number in 0..count {
        let mut key = String::new();
        for (bit, letter) in "SkipNodeUpdate".chars().enumerate() {
            let upper = number >> bit & 1 == 1;
            key.push(if upper { letter.to_ascii_uppercase() } else { letter.to_ascii_lowercase() });
        }
        write!(body, "\"{key}{}\":1,", "_".repeat(number >> 14)).unwrap();
    }
    body.pop();
    body.push('}');
    // The first byte selects the registration endpoint.
    [b"\0", body.as_bytes()].concat()
}

#[test]
fn many_spellings_of_one_key_cost_linear_time() {
    let problem = detect_superlinear_growth(
        targets::http_body::run,
        &key_case_variants(100_000 / LENGTH_FACTOR),
        &key_case_variants(100_000),
    );
    assert_eq!(problem, None);
}
