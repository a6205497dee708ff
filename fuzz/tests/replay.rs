//! Runs every target on its corpus and on deterministic mutations of it.

use std::{
    cell::Cell,
    collections::BTreeSet,
    fs,
    panic::{self, AssertUnwindSafe},
    path::PathBuf,
    sync::{
        Mutex, Once,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

use fuzz::{
    TARGETS, Target,
    corpus::{self, Input},
    mutation::{Rng, mutate},
};

/// Maximum total size of all corpora, in bytes.
const MAX_CORPUS_BYTES: usize = 1_500_000;

thread_local! {
    /// `true` while this thread runs a fuzz target. The panic hook then prints nothing, because the
    /// test reports the panic itself.
    static IN_TARGET: Cell<bool> = const { Cell::new(false) };
}

/// Messages of panics on background threads, such as an agent's worker threads.
static BACKGROUND_PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());

fn install_panic_hook() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let default_hook = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if IN_TARGET.get() {
                return;
            }
            let mut panics =
                BACKGROUND_PANICS.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
            panics.push(info.to_string());
            default_hook(info);
        }));
    });
}

/// Runs the target on `bytes` and returns the panic message, if any.
fn panic_message(target: &Target, bytes: &[u8]) -> Option<String> {
    IN_TARGET.set(true);
    let outcome = panic::catch_unwind(AssertUnwindSafe(|| (target.run)(bytes)));
    IN_TARGET.set(false);
    let payload = outcome.err()?;
    let text = payload.downcast_ref::<String>().cloned();
    let text = text.or_else(|| payload.downcast_ref::<&str>().map(|text| (*text).to_owned()));
    Some(text.unwrap_or_else(|| "panic without a message".to_owned()))
}

/// Runs `target` on its corpus and on mutations of the corpus. The first failing mutation is saved
/// to a file.
fn replay(target: &Target) -> Result<(), String> {
    let inputs = corpus::load(target.name)
        .map_err(|error| format!("{}: failed to read the corpus: {error}", target.name))?;
    if inputs.is_empty() {
        return Err(format!("{}: the corpus is empty", target.name));
    }
    for Input { name, bytes } in &inputs {
        if let Some(text) = panic_message(target, bytes) {
            return Err(format!("{}: {name}: {text}", target.name));
        }
    }
    let mut rng = Rng::from_name(target.name);
    for number in 0..target.mutations {
        let input = &inputs[rng.next_below(inputs.len())].bytes;
        let other = &inputs[rng.next_below(inputs.len())].bytes;
        let bytes = mutate(&mut rng, input, other, target.dictionary, target.max_len);
        if let Some(text) = panic_message(target, &bytes) {
            let path = save_failing_input(target.name, &bytes);
            let location = path.display();
            return Err(format!("{}: mutation {number}, saved to {location}: {text}", target.name));
        }
    }
    Ok(())
}

fn save_failing_input(name: &str, bytes: &[u8]) -> PathBuf {
    let path = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("found-by-{name}"));
    fs::write(&path, bytes).expect("cannot save the failing input");
    path
}

#[test]
fn corpus_and_first_mutations_uphold_invariants() {
    replay_all(|target| target.mutations / 10);
}

#[test]
#[ignore = "release: seeds"]
fn corpus_and_all_mutations_uphold_invariants() {
    replay_all(|target| target.mutations);
}

fn replay_all(mutations: fn(&Target) -> u32) {
    install_panic_hook();
    // To run a single target: FUZZ_TARGET=hcl cargo test -p fuzz --test replay
    let selected_target = std::env::var("FUZZ_TARGET").ok();
    let (next, problems) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
    let work = || {
        while let Some(target) = TARGETS.get(next.fetch_add(1, Ordering::Relaxed)) {
            if selected_target
                .as_ref()
                .is_some_and(|selected_target| selected_target != target.name)
            {
                continue;
            }
            if let Err(problem) = replay(&Target { mutations: mutations(target), ..*target }) {
                problems.lock().expect("the lock is not poisoned").push(problem);
            }
        }
    };
    let workers = thread::available_parallelism().map_or(1, usize::from).min(4);
    thread::scope(|scope| (0..workers).for_each(|_| drop(scope.spawn(work))));
    let mut problems = problems.into_inner().expect("the lock is not poisoned");
    problems.extend(BACKGROUND_PANICS.lock().expect("the lock is not poisoned").drain(..));
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

/// A parser with a bug that no corpus input triggers.
fn buggy_parser(data: &[u8]) {
    assert!(data.first() != Some(&b'#') || data.len() < 8, "planted");
}

#[test]
fn mutations_find_planted_panic() {
    install_panic_hook();
    // The seeds are DNS names, none of which begins with `#`.
    let target = Target {
        name: "dns_name",
        run: buggy_parser,
        mutations: 20_000,
        dictionary: &["#"],
        max_len: 64,
    };
    let problem = replay(&target).expect_err("the planted bug should be found");
    assert!(problem.contains("mutation") && problem.ends_with("planted"), "{problem}");
    let path = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("found-by-dns_name");
    assert!(
        panic_message(&target, &fs::read(path).unwrap()).is_some(),
        "the saved input must reproduce the panic"
    );
}

#[test]
fn missing_corpus_is_an_error() {
    let target = Target { name: "nobody", run: |_| {}, mutations: 1, dictionary: &[], max_len: 1 };
    assert!(replay(&target).unwrap_err().contains("failed to read the corpus"));
}

#[test]
fn every_target_has_corpus_and_libfuzzer_entry() {
    let names: BTreeSet<String> = TARGETS.iter().map(|target| target.name.to_owned()).collect();
    assert_eq!(names.len(), TARGETS.len(), "target names must be unique");
    let file_stems = |directory: PathBuf| -> BTreeSet<String> {
        let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
        let stem = |entry: fs::DirEntry| entry.path().file_stem().unwrap().to_owned();
        entries.map(|entry| stem(entry).into_string().unwrap()).collect()
    };
    assert_eq!(file_stems(corpus::root_dir()), names);
    let libfuzzer = product_tests::project::path("fuzz/libfuzzer");
    assert_eq!(file_stems(libfuzzer.join("fuzz_targets")), names);
    let manifest = fs::read_to_string(libfuzzer.join("Cargo.toml")).unwrap();
    for name in &names {
        assert!(manifest.contains(&format!("name = \"{name}\"\n")), "{name} has no [[bin]]");
        let entry = libfuzzer.join(format!("fuzz_targets/{name}.rs"));
        let call = format!("fuzz::targets::{name}::run(data)");
        assert!(fs::read_to_string(entry).unwrap().contains(&call), "{name}");
    }
}

#[test]
fn repacking_an_unpacked_corpus_changes_nothing() {
    // This target has both seeds and regression inputs.
    let target = "filter";
    let name = format!("unpacked-{}", std::process::id());
    let scratch = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name);
    let directory = scratch.join(target);
    let output = scratch.join("repacked.txt");
    fs::create_dir_all(&directory).unwrap();
    assert!(corpus::pack(target, &directory, &output).unwrap_err().contains("has no seeds"));

    corpus::unpack(target, &directory).unwrap();
    assert!(directory.join("regression-deep-groups").is_file());
    corpus::pack(target, &directory, &output).unwrap();
    let committed = fs::read_to_string(corpus::packed_path(target)).unwrap();
    assert_eq!(fs::read_to_string(output).unwrap(), committed);
    fs::remove_dir_all(scratch).unwrap();
}

#[test]
fn corpora_stay_within_size_budget() {
    let sizes = TARGETS.iter().flat_map(|target| corpus::load(target.name).unwrap());
    let total: usize = sizes.map(|input| input.bytes.len()).sum();
    assert!(total <= MAX_CORPUS_BYTES, "{total} bytes");
}
