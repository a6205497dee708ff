//! `consul acl bootstrap`.

use serde_json::{Value, json};

use super::json::TOKEN as KIND;
use super::style::OutputFlags;
use super::token_text::format_token;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::input;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Bootstrap {
    http: ClientFlags,
    style: OutputFlags,
}

impl Subcommand for Bootstrap {
    const PAGE: HelpPage = HelpPage {
        path: "acl bootstrap",
        synopsis: "Bootstrap ACLs and create the initial management token",
        usage: &["[options] [<secret file>]"],
        about: &[
            "Create the cluster's initial management token, which has unrestricted permissions. \
             A cluster can be bootstrapped only once. To supply your own secret ID, pass the \
             path to a file that contains a UUID, or pass - to read the UUID from standard \
             input.",
            "If you have lost all management tokens, you can reset the bootstrap process. Run \
             this command and note the reset index in its error message. Write that number to a \
             file named acl-bootstrap-reset in the leader's data directory, then run the command \
             again.",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER);
        self.style.bind_format(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let secret = match &call.args[..] {
            [] => String::new(),
            [path] => {
                let contents =
                    input::decode_text(input::read_file_or_stdin(call.environment, path));
                contents.context("Error reading provided token")?.trim().to_owned()
            }
            _ => return Err(Failure::new("This command takes up to one argument")),
        };
        let client = call.client(&self.http)?;
        let mut request = client.put("/v1/acl/bootstrap");
        if !secret.is_empty() {
            request = request.json(&json!({"BootstrapSecret": secret}));
        }
        let initial_token = request.fetch::<Value>().await.context("Failed ACL bootstrapping")?;
        self.style.render(&initial_token, KIND, format_token)
    }
}
