//! Tests for `consul snapshot` with pipes, devices and terminals, and for printing server warnings.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileTypeExt,
    path::PathBuf,
    process::Command,
    thread,
};

use cli::{Environment, report::Console};

use crate::run::{CliRunner, ScratchDir, failure, success};
use crate::server::{MockResponse, MockServer};
use crate::snapshot::sample_archive;

const SAVED_MESSAGE: &str = "Saved and verified snapshot to index 8\n";

fn create_named_pipe(scratch: &ScratchDir) -> PathBuf {
    let path = scratch.path().join("pipe");
    assert!(Command::new("mkfifo").arg(&path).status().unwrap().success());
    path
}

fn archive_response() -> MockResponse {
    MockResponse::bytes("GET", "/v1/snapshot", &sample_archive())
}

#[test]
fn save_writes_to_named_pipe_without_replacing_it() {
    let (scratch, server) =
        (ScratchDir::new("save-pipe"), MockServer::start(vec![archive_response()]));
    let pipe = create_named_pipe(&scratch);
    let reader = thread::spawn(move || fs::read(pipe).unwrap());
    let run = CliRunner::against(&server).directory(scratch.path());
    assert_eq!(run.consul(&["snapshot", "save", "pipe"]), success(SAVED_MESSAGE));
    assert!(scratch.path().join("pipe").symlink_metadata().unwrap().file_type().is_fifo());
    assert_eq!(reader.join().unwrap(), sample_archive());
}

/// The test writes through a symlink, so that a regression would replace the link rather than
/// `/dev/full` itself.
#[cfg(target_os = "linux")]
#[test]
fn save_fails_on_full_device_or_directory() {
    let (scratch, server) =
        (ScratchDir::new("save-device"), MockServer::start(vec![archive_response()]));
    std::os::unix::fs::symlink("/dev/full", scratch.path().join("full")).unwrap();
    let run = CliRunner::against(&server).directory(scratch.path());
    let full = "Error writing snapshot file: full: No space left on device (os error 28)\n";
    assert_eq!(run.consul(&["snapshot", "save", "full"]), failure(1, full));
    assert!(scratch.path().join("full").is_symlink());
    let directory = "Error writing snapshot file: .: is a directory\n";
    assert_eq!(run.consul(&["snapshot", "save", "."]), failure(1, directory));
}

#[test]
fn inspect_reads_a_named_pipe() {
    let scratch = ScratchDir::new("inspect-pipe");
    let pipe = create_named_pipe(&scratch);
    let writer = thread::spawn(move || fs::write(pipe, sample_archive()).unwrap());
    let output =
        CliRunner::default().directory(scratch.path()).consul(&["snapshot", "inspect", "pipe"]);
    assert!(output.stdout.contains("\n kv         2 "), "{output:?}");
    writer.join().unwrap();
}

#[test]
fn save_prints_unrestorable_archive_warning() {
    let scratch = ScratchDir::new("save-warning");
    let server =
        MockServer::start(vec![archive_response().warning("this snapshot cannot be restored")]);
    let saved =
        CliRunner::against(&server).directory(scratch.path()).consul(&["snapshot", "save", "a"]);
    assert_eq!((saved.exit, &*saved.stdout), (0, SAVED_MESSAGE));
    assert_eq!(saved.stderr, "Warning: this snapshot cannot be restored\n");
}

#[test]
fn restore_prints_each_warning_once() {
    let scratch = ScratchDir::new("restore-warnings");
    scratch.write("a.snap", "x");
    let response =
        MockResponse::new("PUT", "/v1/snapshot", 200, "one\ntwo\nthree\n").warning("one");
    let server = MockServer::start(vec![response]);
    let run = CliRunner::against(&server).directory(scratch.path());
    let restored = run.consul(&["snapshot", "restore", "a.snap"]);
    assert_eq!(restored.stderr, "Warning: one\nWarning: two\nWarning: three\n");
}

#[test]
fn progress_is_shown_on_terminal_and_then_cleared() {
    let scratch = ScratchDir::new("snapshot-progress");
    let server = MockServer::start(vec![
        archive_response(),
        MockResponse::new("PUT", "/v1/snapshot", 200, ""),
    ]);
    let lines = |subcommand: &str| {
        let screen = scratch.path().join("screen");
        let console = Console::new(Box::new(io::sink()), Box::new(io::sink()));
        let environment = Environment {
            list_interfaces: Vec::new,
            variables: [("CONSUL_HTTP_ADDR".to_owned(), server.address.clone())].into(),
            stdin: Box::new(io::empty()),
            console: console.with_terminal(Box::new(File::create(&screen).unwrap())),
            directory: scratch.path(),
        };
        let argv = ["snapshot", subcommand, "a.snap"].map(str::to_owned).into();
        assert_eq!(cli::run_in(argv, environment), 0);
        let output = fs::read_to_string(screen).unwrap();
        assert!(output.ends_with("   \r"), "{output:?}");
        output.split('\r').map(|line| line.trim_end().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(lines("save"), ["", "Saving snapshot: 0 MiB", "", ""]);
    assert_eq!(
        lines("restore")[1..4],
        [
            "Uploading snapshot: 0 of 0 MiB (0%)",
            "Uploading snapshot: 0 of 0 MiB (100%)",
            "The server is verifying and restoring the snapshot",
        ]
    );
    let inspected = lines("inspect");
    for pass in ["Verifying", "Reading"] {
        let line = format!("{pass} snapshot: 0 of 0 MiB (100%)");
        assert!(inspected.contains(&line), "{inspected:?}");
    }
}
