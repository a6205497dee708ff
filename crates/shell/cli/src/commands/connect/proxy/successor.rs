//! The command with which a reload starts a proxy's next process.

use tokio::process::Command;

use crate::client::flags::ClientFlags;
use crate::environment::Environment;

/// A flag, unlike a variable, makes a release without reloads exit before it has any effect.
const TAKE_OVER: &str = "-take-over";

/// Uses the name by which this process was started, because an upgrade may change a symbolic link.
fn installed_binary() -> Command {
    Command::new(std::env::args_os().next().unwrap_or_default())
}

/// Repeats this process's `consul connect proxy`.
pub(super) fn repeated() -> Command {
    let mut command = installed_binary();
    command.args(std::env::args_os().skip(1)).arg(TAKE_OVER);
    command
}

/// Runs only the proxy of another command, whose other steps must not be repeated.
pub(super) fn embedded(http: &ClientFlags, log_level: &str, environment: &Environment) -> Command {
    let mut command = installed_binary();
    command.args(["connect", "proxy", TAKE_OVER, "-log-level", log_level]);
    for (name, value) in [
        ("http-addr", &http.address),
        ("token-file", &http.token_file),
        ("ca-file", &http.ca_file),
        ("ca-path", &http.ca_path),
        ("client-cert", &http.client_cert),
        ("client-key", &http.client_key),
        ("tls-server-name", &http.tls_server_name),
        ("namespace", &http.namespace),
        ("partition", &http.partition),
    ] {
        command.args(value.iter().map(|value| format!("-{name}={value}")));
    }
    // The environment of this process may hold the operator's token.
    command.env_clear().envs(&environment.variables);
    command.envs(http.token.iter().map(|token| ("CONSUL_HTTP_TOKEN", token)));
    command
}
