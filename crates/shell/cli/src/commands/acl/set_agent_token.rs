//! `consul acl set-agent-token`

use serde_json::json;

use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::input;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Arguments, Call, Verb};

/// What an agent uses tokens for, and how the API calls it.
const KINDS: [(&str, &str); 6] = [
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

impl Verb for SetAgentToken {
    const PAGE: Page = Page {
        path: "acl set-agent-token",
        synopsis: "Gives the agent a token to use",
        usage: &["[options] <type> <token>"],
        about: &[
            "Gives the agent a token to use. The types are:",
            "default: for requests that bring none, and for all that has no token of its own",
            "agent: for what the agent does of itself",
            "recovery: gives rights on this agent while no server can be asked",
            "replication: for copying from the primary datacenter",
            "config_file_service_registration: for services and checks of its files",
            "dns: for answering DNS",
            "Without acl.enable_token_persistence it is forgotten when the agent stops.",
        ],
    };
    const ARGUMENTS: Arguments = Arguments::Taken;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CS);
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let args = call.args.clone();
        let (kind, typed) = match &args[..] {
            [] => return Err(Failure::new("Error! Missing TYPE and TOKEN arguments")),
            [_] => return Err(Failure::new("Error! Missing TOKEN argument")),
            [kind, token] => (kind, token),
            more => {
                let text = format!("Error! Too many arguments: expected 2 got {}", more.len());
                return Err(Failure::new(text));
            }
        };
        let Some((_, path)) = KINDS.iter().find(|(name, _)| name == kind) else {
            return Err(Failure::new("Unknown token type"));
        };
        let token = input::text(input::word(call.environment, typed));
        let token = token.map_err(|error| Failure::new(format!("Error! {error}")))?;
        let client = call.client(&self.http)?;
        let request = client.put(&format!("/v1/agent/token/{path}"));
        let set = request.json(&json!({"Token": token.trim()})).send_ok().await;
        set.doing(&format!("Failed to set ACL token {kind:?}"))?;
        Ok(Report::text(format!("ACL token {kind:?} set successfully")))
    }
}
