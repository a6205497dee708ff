//! `consul cluster login`: saves a management token for the administrator of a server's host.

use model::agent_ca::SERVER_FILE;
use model::server_login::ServerLogin;
use model::{Secret, Timestamp};
use serde::Deserialize;
use serde_json::json;
use syntax::shell::quoted;

use super::{network, settings};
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
            let login = ServerLogin::new(&key, user.unwrap_or("administrator"), wall_clock());
            let flags = ClientFlags {
                address: Some(address.to_string()),
                ignores_saved_token: true,
                ..ClientFlags::default()
            };
            let client = call.client(&flags)?;
            let request = client.put("/v1/cluster/login").json(&json!(login));
            let issued: Issued = request.fetch().await.context("Error logging in")?;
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

/// Returns the layout of this host's server, and the contents of its key's file.
fn find_server(environment: &Environment) -> Result<(Host, Secret<String>), Failure> {
    let with_key = |host: Host| {
        let key = SetupFile::Certificate.directory(&host).read(SERVER_FILE)?;
        Ok::<_, Failure>(key.map(|key| (host, Secret::new(key))))
    };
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
