//! `consul intention check`.

use serde::{Deserialize, de::DeserializeOwned};

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Check {
    http: ClientFlags,
    request: RequestFlags,
}

/// The HTTP request to check. Without any of these flags, a connection is checked.
#[derive(Default)]
pub(super) struct RequestFlags {
    method: String,
    path: String,
    headers: Vec<String>,
}

impl RequestFlags {
    pub(super) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(&mut self.method, "method", "Method of the HTTP request. Defaults to GET.");
        set.string(&mut self.path, "path", "Path of the HTTP request. Defaults to /.");
        set.list(
            &mut self.headers,
            "header",
            "Header of the HTTP request, as \"NAME: VALUE\". May be repeated. The value is sent to \
             the agent in a URL, so use a placeholder for a credential.",
        );
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CheckResponse {
    allowed: bool,
}

impl Subcommand for Check {
    const PAGE: HelpPage = HelpPage {
        path: "intention check",
        synopsis: "Check whether a connection between two services is allowed",
        usage: &["[options] SRC DST"],
        about: &[
            "Check whether the current intentions allow the source service SRC to connect to the \
             destination service DST. The exit code is 0 if the connection is allowed, 1 if it \
             is denied, and 2 if an error occurs. To specify a source service in a peer cluster, \
             use the form peer:PEER/SERVICE.",
            "An intention with permissions allows no connection as a whole. Use -method, -path or \
             -header to check one HTTP request instead.",
            "$ consul intention check web db",
            "$ consul intention check peer:east/web db",
            "$ consul intention check -method=POST -path=/v1/orders web api",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;
    const FLAG_ERROR_EXIT: u8 = 2;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.request.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let verdict: CheckResponse = check_connection(call, &self.http, &self.request, false)
            .await
            .map_err(|failure| failure.exit(2))?;
        Ok(if verdict.allowed { Report::text("Allowed") } else { Report::text("Denied").exit(1) })
    }
}

/// Checks with the agent whether the source in the arguments may connect to the destination. If
/// `explain` is `true`, the response includes the reason.
pub(super) async fn check_connection<T: DeserializeOwned>(
    call: &Invocation<'_>,
    http: &ClientFlags,
    request: &RequestFlags,
    explain: bool,
) -> Result<T, Failure> {
    let [source, destination] = call.args.as_slice() else {
        let text = "Error: command requires exactly two arguments: src and dst";
        return Err(Failure::new(text));
    };
    let (name, value) = if explain { ("explain", "true") } else { ("source-type", "consul") };
    let client = call.client(http)?;
    let check = client
        .get("/v1/connect/intentions/check")
        .query("source", source)
        .query("destination", destination)
        .query(name, value)
        .query_if_set("method", &request.method)
        .query_if_set("path", &request.path);
    let check = request.headers.iter().fold(check, |check, header| check.query("header", header));
    check.fetch().await.context("Error checking the connection")
}
