//! `consul acl set-agent-token`.

use serde_json::json;

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::input;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

/// Agent token types, as pairs of CLI name and API path segment.
const TOKEN_TYPES: [(&str, &str); 6] = [
    ("default", "default"),
    ("agent", "agent"),
    ("recovery", "agent_recovery"),
    ("replication", "replication"),
    ("config_file_service_registration", "config_file_service_registration"),
    ("dns", "dns"),
];

#[derive(Default)]
pub(crate) struct SetAgentToken {
    http: ClientFlags,
}

impl Subcommand for SetAgentToken {
    const PAGE: HelpPage = HelpPage {
        path: "acl set-agent-token",
        synopsis: "Set one of the agent's ACL tokens",
        usage: &["[options] <type> <token>"],
        about: &[
            "Set one of the ACL tokens that the agent uses. The token types are:",
            "default: Used for requests that do not include a token, and as the fallback when a \
             more specific token is not set.",
            "agent: Used for the agent's internal operations.",
            "recovery: Used to access this agent while the servers are unreachable.",
            "replication: Used to replicate data from the primary datacenter.",
            "config_file_service_registration: Used to register the services and checks that are \
             defined in configuration files.",
            "dns: Used to answer DNS queries.",
            "The token does not persist across agent restarts unless \
             acl.enable_token_persistence is enabled.",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let args = call.args.clone();
        let (kind, token_arg) = match &args[..] {
            [] => return Err(Failure::new("Error! Missing TYPE and TOKEN arguments")),
            [_] => return Err(Failure::new("Error! Missing TOKEN argument")),
            [kind, token] => (kind, token),
            more => {
                let text = format!("Error! Too many arguments: expected 2 got {}", more.len());
                return Err(Failure::new(text));
            }
        };
        let Some((_, path)) = TOKEN_TYPES.iter().find(|(name, _)| name == kind) else {
            return Err(Failure::new("Unknown token type"));
        };
        let token = input::decode_text(input::read_data_arg(call.environment, token_arg));
        let token = token.map_err(|error| Failure::new(format!("Error! {error}")))?;
        if let Some(file) = token_arg.strip_prefix('@').filter(|_| token.trim().is_empty()) {
            let text = format!("the token file {file:?} is empty, so the agent's token is cleared");
            call.environment.console.warn_once(&text);
        }
        let client = call.client(&self.http)?;
        let request = client.put(&format!("/v1/agent/token/{path}"));
        let result = request.json(&json!({"Token": token.trim()})).send_ok().await;
        result.context(&format!("Failed to set ACL token {kind:?}"))?;
        Ok(Report::text(format!("ACL token {kind:?} set successfully")))
    }
}
