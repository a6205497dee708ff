//! `consul login`: exchanges an external credential for an ACL token.

mod aws;
mod browser;

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::environment::Environment;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::input;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};
use crate::system::private_file;

#[derive(Default)]
pub(crate) struct Login {
    http: ClientFlags,
    method: String,
    kind: String,
    bearer_file: String,
    sink: String,
    aws: aws::AwsFlags,
    browser: browser::BrowserFlags,
    meta: BTreeMap<String, String>,
}

impl Subcommand for Login {
    const PAGE: HelpPage = HelpPage {
        path: "login",
        synopsis: "Log in with an auth method to obtain an ACL token",
        usage: &[
            "-method <auth method> -bearer-token-file <file> -token-sink-file <file>",
            "-type=oidc -method <auth method> -token-sink-file <file>",
        ],
        about: &[
            "Exchange a credential from an identity provider, such as a JWT, for an ACL token. \
             The token's secret ID is written to a file that only its owner can read. Use \
             `consul logout` to destroy the token.",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.ignores_saved_token = true;
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        set.string(
            &mut self.method,
            "method",
            "(Required) Name of the auth method to log in with.",
        );
        set.string(
            &mut self.kind,
            "type",
            "Type of the auth method. Set it to oidc to log in through a browser.",
        );
        set.string(
            &mut self.bearer_file,
            "bearer-token-file",
            "Path to a file containing the bearer token to log in with.",
        );
        let doc = "(Required) Path of the file to which the token's secret ID is written.";
        set.string(&mut self.sink, "token-sink-file", doc);
        let doc = "Metadata to attach to the token, in the form key=value. Can be repeated.";
        set.pairs(&mut self.meta, "meta", doc);
        self.aws.bind(set);
        self.browser.bind(set);
    }

    async fn run(mut self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if !call.args.is_empty() {
            return Err(Failure::new("Should have no non-flag arguments."));
        }
        for (value, flag) in [(&self.method, "method"), (&self.sink, "token-sink-file")] {
            if value.is_empty() {
                return Err(Failure::new(format!("Missing required '-{flag}' flag")));
            }
        }
        let is_oidc = self.kind == "oidc";
        let bearer =
            if is_oidc { String::new() } else { self.bearer_token(call.environment).await? };
        // Do not send an existing ACL token, because login does not require one.
        (self.http.token, self.http.token_file) = (None, None);
        for variable in ["CONSUL_HTTP_TOKEN", "CONSUL_HTTP_TOKEN_FILE"] {
            call.environment.variables.remove(variable);
        }
        let client = call.client(&self.http)?;
        let token = if is_oidc {
            self.browser.log_in(call, &client, &self.method, &self.meta).await?
        } else {
            let body = json!({"AuthMethod": self.method, "BearerToken": bearer, "Meta": self.meta});
            let token = client.post("/v1/acl/login").json(&body).fetch::<Value>().await;
            token.context("Error logging in")?
        };
        let secret = token["SecretID"].as_str().unwrap_or_default();
        let written =
            private_file::write(&call.environment.resolve_path(&self.sink), secret.as_bytes());
        written.context("Error writing token to file sink")?;
        Ok(Report::silent())
    }
}

impl Login {
    /// Returns the bearer token to log in with.
    async fn bearer_token(&self, environment: &Environment) -> Result<String, Failure> {
        self.aws.validate()?;
        let file = &self.bearer_file;
        if self.aws.generates_bearer_token() {
            if !file.is_empty() {
                let text = "Cannot use '-bearer-token-file' flag with '-aws-auto-bearer-token'";
                return Err(Failure::new(text));
            }
            let bearer = self.aws.build_bearer_token(environment).await;
            return bearer.context("Error with aws-iam auth method");
        }
        if file.is_empty() {
            return Err(Failure::new("Missing required '-bearer-token-file' flag"));
        }
        let bearer = input::decode_text(input::read_file(environment, file));
        let bearer = bearer.map_err(|error| Failure::new(error.to_string()))?;
        match bearer.trim() {
            "" => Err(Failure::new(format!("No bearer token found in {file}"))),
            bearer => Ok(bearer.to_owned()),
        }
    }
}
