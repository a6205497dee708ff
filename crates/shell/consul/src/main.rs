//! The `consul` binary.
//!
//! `consul agent` runs here: it loads the configuration, sets up logging, starts the agent with its
//! HTTP listeners, and handles signals until shutdown. Every other command is delegated to the
//! `cli` crate.
//!
//! The binary also re-executes itself as a helper process, selected by `argv[0]`: the launcher of
//! script checks, the supervisor of `consul lock`, the children of `consul cluster init` and
//! `join`, and the profiler's observer.

mod agent_command;
mod banner;
mod log_monitor;
mod logging;
mod noisy_crates;
mod pid_file;
mod service_manager;
mod signals;

use std::process::ExitCode;

/// The global allocator. jemalloc is used because the system allocator fragments around long-lived
/// state and then cannot return memory to the OS.
#[cfg(all(feature = "jemalloc", target_os = "linux", not(target_env = "musl")))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    let mut args = std::env::args_os();
    let name = args.next().unwrap_or_default();
    if name == checks::LAUNCHER_ARGV0 {
        return exit_code(checks::launch(args));
    }
    if name == cli::SUPERVISOR_ARGV0 {
        return exit_code(cli::supervise(args));
    }
    if name == cli::CHILD_ARGV0 {
        return exit_code(cli::exec_child(args));
    }
    if name == profiles::OBSERVER_ARGV0 {
        return exit_code(profiles::observer_main(args));
    }
    let _failpoints = fail::has_failpoints().then(fail::FailScenario::setup);
    if let Some((revision, date)) = env!("BUILD_COMMIT").split_once(' ') {
        model::release::Build { revision, date }.install();
    }
    signals::ignore_harmless_signals();
    // Installation fails only if a crypto provider is already installed, and no provider is
    // installed at this point.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let argv: Vec<String> = args.map(|arg| arg.to_string_lossy().into_owned()).collect();
    let code = match argv.split_first() {
        Some((command, rest)) if command == "agent" => agent_command::run(rest),
        _ => {
            // Raise the open file limit for the proxy, because each proxied connection uses two
            // sockets.
            if let [group, verb, ..] = argv.as_slice()
                && group == "connect"
                && matches!(verb.as_str(), "proxy" | "run")
            {
                checks::raise_open_file_limit();
            }
            cli::run(argv, agent::list_interfaces)
        }
    };
    exit_code(code)
}

fn exit_code(code: i32) -> ExitCode {
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}
