//! `consul agent`: starts the agent, handles signals, and shuts it down.

use std::{io, os::unix::process::CommandExt, sync::Arc, time::Duration};

use agent::Agent;
use config::{AgentArgs, AgentConfig};
use http_api::HttpApi;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::{
    banner,
    logging::{self, LogHandle},
    pid_file::PidFile,
    service_manager::ServiceManager,
};

/// Time after which a server without a leader reports that it is ready.
const QUORUM_WAIT: Duration = Duration::from_secs(10);

/// Exit code of an agent whose host was removed: `EX_CONFIG`. The packaged unit does not restart
/// the agent after it.
const EXIT_REMOVED: i32 = 78;

/// The result of [`serve`] that stands for a restart: `EX_TEMPFAIL`. The agent exits with it only
/// if it cannot restart itself.
const RESTART: i32 = 75;

/// The way in which the agent shuts down.
enum ShutdownMode {
    /// Leave the cluster gracefully, then exit with code 0.
    Leave,
    /// Exit without leaving the cluster. The exit code is 1, as in Consul, or 0 under a service
    /// manager.
    Immediate,
    /// Exit with code 1, because the agent cannot be a member of the cluster.
    Failed(agent::PoolFailure),
    /// Exit with [`EXIT_REMOVED`], and log this message.
    Removed(String),
    /// Start again in this process, because the start repairs the Raft files.
    Restart,
}

/// Runs the agent and returns the exit code.
pub(crate) fn run(argv: &[String]) -> i32 {
    let args = match config::parse_args(argv) {
        Ok(args) if args.help => {
            banner::print_help();
            return 0;
        }
        Ok(args) => args,
        Err(error) => return banner::print_failure(&error.startup_line()),
    };
    let (config, warnings) = match agent::load(&args) {
        Ok(loaded) => loaded,
        Err(error) => return banner::print_failure(&error.to_string()),
    };
    checks::raise_open_file_limit();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => {
            return banner::print_failure(&format!("failed to start the async runtime: {error}"));
        }
    };
    let log = match logging::init(&config.logging) {
        Ok(log) => log,
        Err(error) => return banner::print_failure(&error.to_string()),
    };
    let code = runtime.block_on(serve(args, config, &warnings, log));
    // Abandon tasks that are still blocking, such as DNS lookups.
    runtime.shutdown_timeout(Duration::from_secs(1));
    if code == RESTART {
        let error = restart();
        banner::print_failure(&format!("failed to restart the agent: {error}; start it again"));
    }
    code
}

/// Runs the same command again with the same process ID, so that no supervisor is needed. Returns
/// only on failure.
fn restart() -> io::Error {
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    // After an upgrade of the package, only the kernel's link still leads to this binary.
    let binary = std::env::current_exe().ok().filter(|path| path.exists());
    let binary = binary.unwrap_or_else(|| "/proc/self/exe".into());
    std::process::Command::new(binary).arg0(name).args(arguments).exec()
}

async fn serve(
    args: AgentArgs,
    config: AgentConfig,
    warnings: &[config::Warning],
    log: LogHandle,
) -> i32 {
    let as_json = config.logging.json;
    if !as_json {
        banner::print_starting();
    }
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    // Register the handler early, because an unhandled SIGHUP (a reload request) terminates the
    // process.
    let hangup = signal(SignalKind::hangup());
    let manager = Arc::new(ServiceManager::from_env());
    let pid_file = config.pid_file.clone();
    let (agent, listeners) = match Agent::start(args, config).await {
        Ok(started) => started,
        Err(error) => return report_startup_error(&error, as_json),
    };
    let _pid_file = match pid_file.map(PidFile::write).transpose() {
        Ok(file) => file,
        Err(error) => {
            agent.shutdown().await;
            return report_startup_error(&error, as_json);
        }
    };
    agent.set_log_feed(log.feed.clone());
    watch_log_level(&agent, log);
    if !as_json {
        banner::print_started(&agent);
    }
    consul_rpc::serve(&agent);
    for listener in listeners.http {
        agent.spawn(http_api::serve(listener, agent.clone()));
    }
    for listener in listeners.https {
        agent.spawn(http_api::serve_tls(listener, agent.clone()));
    }
    tracing::info!("Consul agent running!");
    agent.spawn(agent::watches::run(agent.clone(), Arc::new(HttpApi::new(agent.clone()))));
    notify_when_ready(&agent, Arc::clone(&manager));
    let mode = wait_for_shutdown(&agent, hangup, &manager).await;
    match &mode {
        ShutdownMode::Leave => tracing::info!("Graceful shutdown: leaving"),
        ShutdownMode::Immediate => tracing::info!("Graceful shutdown disabled. Exiting"),
        ShutdownMode::Failed(failure) => tracing::error!("{failure}"),
        ShutdownMode::Removed(message) => tracing::error!("{message}"),
        ShutdownMode::Restart => tracing::warn!("restarting to replace the Raft files"),
    }
    if !matches!(mode, ShutdownMode::Restart) {
        manager.notify_stopping();
    }
    let stop = async {
        // Also leave the gossip pool if the agent stops because it found only Consul's servers.
        // Otherwise a client agent that is restarted in a loop would keep appearing alive.
        if matches!(
            mode,
            ShutdownMode::Leave | ShutdownMode::Failed(agent::PoolFailure::ConsulServers)
        ) {
            agent.leave_cluster().await;
        }
        agent.shutdown().await;
    };
    tokio::select! {
        () = stop => {}
        () = wait_for_second_signal() => return 1,
    }
    match mode {
        ShutdownMode::Leave => 0,
        ShutdownMode::Failed(_) => 1,
        ShutdownMode::Removed(_) => EXIT_REMOVED,
        ShutdownMode::Restart => RESTART,
        // Exit with 0 under a service manager, which would otherwise record a requested stop as a
        // failure.
        ShutdownMode::Immediate => i32::from(!manager.is_present()),
    }
}

/// Reports a startup error and returns the exit code.
fn report_startup_error(error: &dyn std::error::Error, as_json: bool) -> i32 {
    if as_json {
        tracing::error!(%error, "Error starting agent");
        return 1;
    }
    banner::print_failure(&format!("Error starting agent: {error}"))
}

/// Notifies the service manager once the leader has initialized the management token, the Autopilot
/// configuration and the CA. The listeners are already serving by then. A client agent is ready at
/// once, because it accepts registrations without a server. A server that depends on other servers
/// waits at most [`QUORUM_WAIT`], or systemd would kill it for as long as they are missing. A
/// standby is ready at once, because the migration waits for its start.
fn notify_when_ready(agent: &Agent, manager: Arc<ServiceManager>) {
    let server = agent.server().filter(|server| server.standby().is_serving()).cloned();
    let stopping = agent.stopping().clone();
    let config = agent.config();
    // A server with an agent CA never counts as alone: the server of `cluster init` has no
    // `retry_join`, although others may have joined it.
    let is_alone = config.raft.mode == config::BootstrapMode::Alone
        && !config.join.is_configured
        && config.agent_ca.is_none();
    agent.spawn(async move {
        if let Some(server) = server {
            let initialized = async {
                tokio::select! {
                    _ = server.initialized() => {}
                    () = tokio::time::sleep(QUORUM_WAIT), if !is_alone => {}
                }
            };
            if stopping.run_until_cancelled(initialized).await.is_none() {
                return;
            }
        }
        manager.notify_ready();
    });
}

/// Applies log level changes from configuration reloads.
fn watch_log_level(agent: &Agent, log: LogHandle) {
    let mut configs = agent.subscribe_config();
    let stopping = agent.stopping().clone();
    agent.spawn(async move {
        while let Some(Ok(())) = stopping.run_until_cancelled(configs.changed()).await {
            log.set_level(configs.borrow_and_update().logging.level);
        }
    });
}

async fn wait_for_shutdown(
    agent: &Agent,
    hangup: io::Result<Signal>,
    manager: &ServiceManager,
) -> ShutdownMode {
    let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::user_defined1()];
    let (Ok(mut hangup), [Ok(mut interrupt), Ok(mut terminate), Ok(mut sigusr1)]) =
        (hangup, kinds.map(signal))
    else {
        tracing::warn!("cannot install signal handlers; stop the agent with `consul leave`");
        agent.leave_requested().await;
        return ShutdownMode::Leave;
    };
    let mut removed = agent::host_removed(agent);
    loop {
        let leave_config = agent.config().leave;
        tokio::select! {
            () = recv_signal(&mut hangup) => {
                tracing::info!(signal = "hangup", "Caught");
                manager.notify_reloading();
                // Ignore the result: `reload` logs its own errors.
                drop(agent.reload().await);
                manager.notify_reloaded();
            }
            () = recv_signal(&mut sigusr1) => banner::print_metrics(&http_api::metrics_dump(agent).await),
            () = recv_signal(&mut interrupt) => {
                tracing::info!(signal = "interrupt", "Caught");
                return if leave_config.skip_on_interrupt { ShutdownMode::Immediate } else { leave_if_safe(agent).await };
            }
            () = recv_signal(&mut terminate) => {
                tracing::info!(signal = "terminated", "Caught");
                return if leave_config.on_terminate { leave_if_safe(agent).await } else { ShutdownMode::Immediate };
            }
            () = agent.leave_requested() => return ShutdownMode::Leave,
            () = restart_needed(agent) => return ShutdownMode::Restart,
            message = &mut removed => return ShutdownMode::Removed(message),
            failure = agent.pool().failure() => return ShutdownMode::Failed(failure),
        }
    }
}

async fn restart_needed(agent: &Agent) {
    match agent.server() {
        Some(server) => server.restart_needed().await,
        None => std::future::pending().await,
    }
}

/// Chooses the response to a signal that asks for a leave. A server whose removal would cost the
/// cluster its quorum only stops, so that it restores the quorum when it starts again.
async fn leave_if_safe(agent: &Agent) -> ShutdownMode {
    if let Some(server) = agent.server()
        && let Err(error) = server.check_leave().await
    {
        tracing::warn!(%error, "stopping without leaving the cluster");
        return ShutdownMode::Immediate;
    }
    if agent.proxy_configs().has_connected_proxy() {
        tracing::warn!(
            "leaving the cluster takes this node's running proxies away from their callers; to \
             restart without failed calls, set leave_on_terminate = false and send SIGTERM"
        );
    }
    ShutdownMode::Leave
}

/// Waits for a second SIGINT or SIGTERM. A second signal makes the agent exit without finishing its
/// graceful shutdown.
async fn wait_for_second_signal() {
    let kinds = [SignalKind::interrupt(), SignalKind::terminate()];
    let [Ok(mut interrupt), Ok(mut terminate)] = kinds.map(signal) else {
        return std::future::pending().await;
    };
    tokio::select! {
        () = recv_signal(&mut interrupt) => {}
        () = recv_signal(&mut terminate) => {}
    }
}

async fn recv_signal(signal: &mut Signal) {
    if signal.recv().await.is_none() {
        std::future::pending::<()>().await;
    }
}
