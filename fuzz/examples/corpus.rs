//! Unpacks a target's corpus into a directory for libFuzzer, or repacks it from one.

#![allow(clippy::print_stderr, reason = "a command reports its error")]

use std::{env, path::Path, process::ExitCode};

use fuzz::{TARGETS, corpus};

const USAGE: &str = "usage: cargo run -p fuzz --example corpus -- unpack|pack TARGET DIRECTORY";

fn main() -> ExitCode {
    let args: Vec<String> = env::args().skip(1).collect();
    if let Err(error) = run(&args) {
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn run(args: &[String]) -> Result<(), String> {
    let [command, target, directory] = args else { return Err(USAGE.to_owned()) };
    if !TARGETS.iter().any(|it| it.name == target.as_str()) {
        return Err(format!("unknown target {target:?}; fuzz/src/target.rs lists the targets"));
    }
    match command.as_str() {
        "unpack" => corpus::unpack(target, Path::new(directory)),
        "pack" => corpus::pack(target, Path::new(directory), &corpus::packed_path(target)),
        _ => Err(USAGE.to_owned()),
    }
}
