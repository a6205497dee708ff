//! `consul cluster login`: saves a management token for the administrator of a server's host.

use model::agent_ca::SERVER_FILE;
use model::server_login::ServerLogin;
use model::{Secret, Timestamp};
use serde::Deserialize;
use serde_json::json;
use syntax::shell::quoted;

use super::{network, settings};
use crate::client::ClientError;
use crate::client::flags::ClientFlags;
use crate::environment::Environment;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::host::record::SetupFile;
use crate::host::{Host, SavedTokens, is_agent_at, wall_clock};
use crate::outcome::OutcomeFlags;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Login {
    output: OutcomeFlags,
}

#[derive(Deserialize)]
struct Issued {
    #[serde(rename = "AccessorID")]
    accessor_id: String,
    #[serde(rename = "SecretID")]
    secret_id: String,
    #[serde(rename = "ExpirationTime")]
    expiration_time: Timestamp,
}

impl Subcommand for Login {
    const PAGE: HelpPage = HelpPage {
        path: "cluster login",
        synopsis: "Get a management token on any server",
        usage: &["[options]"],
        about: &[
            "Prove with this server's private key that you administer its host, and save a \
             management token that is valid for 12 hours. Your later commands on this host use \
             it. The server logs the login. Requires a leader, and no token.",
            "$ sudo consul cluster login",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Rejected;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.output.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let mut outcome = self.output.start()?;
        // The variables may point to another agent, which must not receive the proof.
        call.environment.variables.retain(|name, _| !name.starts_with("CONSUL_"));
        let (host, key) = find_server(call.environment)?;
        let tokens = SavedTokens::locate(call.environment)?;
        let address = network::http_address(&settings::load(call.environment, &host, &[])?)?;
        if !is_agent_at(&host, address) {
            return Err(Failure::new(format!(
                "This host's agent does not listen at {address}, or that is not a loopback \
                 address; start the agent, and keep 127.0.0.1 in its addresses.http"
            )));
        }
        let path = tokens.login_path().display().to_string();
        if outcome.step(true, format!("Save a management token for 12 hours in {path}")) {
            let user = ["SUDO_USER", "USER"].iter().find_map(|it| call.environment.variable(it));
            let user = user.unwrap_or("administrator");
            let flags = ClientFlags {
                address: Some(address.to_string()),
                ignores_saved_token: true,
                ..ClientFlags::default()
            };
            let client = call.client(&flags)?;
            let log_in = async |key: &Secret<String>| {
                let login = ServerLogin::new(key, user, wall_clock());
                client.put("/v1/cluster/login").json(&json!(login)).fetch::<Issued>().await
            };
            let issued = with_current_key(&key, || read_key(&host).ok().flatten(), log_in).await;
            let issued = issued.context("Error logging in")?;
            let secret = Secret::new(issued.secret_id);
            tokens.save_login(&secret, &host, address, issued.expiration_time)?;
            let tenancy = troubleshoot::commands::tenancy_flags("", "");
            let delete =
                format!("consul acl token delete{tenancy} -accessor-id {}", issued.accessor_id);
            outcome
                .next("To end the login sooner, run", format!("{delete} && rm {}", quoted(&path)));
            outcome.field("AccessorID", issued.accessor_id);
            outcome.field("ExpirationTime", issued.expiration_time.to_string());
        }
        outcome.field("TokenFile", path);
        Ok(outcome.report())
    }
}

/// Sends a request, and repeats it once if it is denied because the server has renewed its key
/// since `key` was read.
async fn with_current_key<T>(
    key: &Secret<String>,
    read_again: impl FnOnce() -> Option<Secret<String>>,
    send: impl AsyncFn(&Secret<String>) -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let result = send(key).await;
    if matches!(result, Err(ClientError::Status { code: 403, .. }))
        && let Some(renewed) = read_again().filter(|current| !current.constant_time_eq(key))
    {
        return send(&renewed).await;
    }
    result
}

fn read_key(host: &Host) -> Result<Option<Secret<String>>, Failure> {
    Ok(SetupFile::Certificate.directory(host).read(SERVER_FILE)?.map(Secret::new))
}

/// Returns the layout of this host's server, and the contents of its key's file.
fn find_server(environment: &Environment) -> Result<(Host, Secret<String>), Failure> {
    let with_key = |host: Host| Ok::<_, Failure>(read_key(&host)?.map(|key| (host, key)));
    // A server in the foreground takes precedence, because the packaged layout needs root.
    if let Ok(Some(found)) = Host::detect(environment, true).and_then(with_key) {
        return Ok(found);
    }
    let host = Host::detect(environment, false)
        .map_err(|_| Failure::new("Reading the server's key needs root; use sudo"))?;
    with_key(host)?.ok_or_else(|| {
        Failure::new(
            "This user has set up no server on this host; run the command on a server, as the \
             user that ran `consul cluster init` or `join` there",
        )
    })
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[tokio::test]
    async fn denied_login_is_repeated_once_if_the_key_has_changed() {
        // The key in the file afterwards, the status for keys other than `new`, and the attempts.
        for (stored, code, expected) in [
            (Some("new"), 403, "old new"),
            (Some("newer"), 403, "old newer"),
            (Some("old"), 403, "old"),
            (None, 403, "old"),
            (Some("new"), 500, "old"),
        ] {
            let sent = RefCell::new(Vec::new());
            let send = async |key: &Secret<String>| {
                sent.borrow_mut().push(key.expose().clone());
                let denial = ClientError::Status { code, body: String::new() };
                if key.expose() == "new" { Ok(()) } else { Err(denial) }
            };
            let read_again = || stored.map(|key| Secret::new(key.to_owned()));
            let result = with_current_key(&Secret::new("old".to_owned()), read_again, send).await;
            assert_eq!(sent.borrow().join(" "), expected);
            assert_eq!(result.is_ok(), expected == "old new");
        }
    }
}
