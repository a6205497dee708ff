//! Data model of a recording. A step is a request to one of two clusters and its full response.

use std::collections::BTreeMap;

use product_tests::dig::Reply;

/// Target cluster of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cluster {
    /// The cluster that generates the peering token and exports services.
    Alpha,
    /// The cluster that establishes the peering and imports services.
    Beta,
}

impl Cluster {
    /// Returns the cluster's name in the recordings.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Alpha => "alpha",
            Self::Beta => "beta",
        }
    }
}

/// An HTTP request, CLI command or DNS query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Request {
    /// An HTTP request. Absent and empty bodies are not distinguished.
    Http { method: String, path: String, body: String },
    /// A `consul` command with these arguments.
    Command(Vec<String>),
    /// A DNS query by name and record type.
    Dig { name: String, kind: String },
}

/// The response to a [`Request`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Response {
    /// An HTTP response, with lowercase header names.
    Http { status: u16, headers: BTreeMap<String, String>, body: String },
    /// Exit code and verbatim output of a command.
    Command { exit: i32, stdout: String, stderr: String },
    /// A DNS response.
    Dig(Reply),
}

/// One recorded request and its response.
#[derive(Debug, Clone)]
pub(crate) struct Step {
    /// Step ID, made of the chapter number, cluster and request, such as `05 beta GET
    /// /v1/peerings`. A repeated request gets a suffix such as ` (2)`.
    pub(crate) id: String,
    pub(crate) cluster: Cluster,
    pub(crate) request: Request,
    /// Response recorded from Consul.
    pub(crate) response: Response,
}

impl Step {
    /// Returns the two-digit chapter number.
    pub(crate) fn chapter(&self) -> &str {
        self.id.split(' ').next().unwrap_or_default()
    }

    /// Returns `true` if the step can be retried safely, because it changes no state and does not
    /// affect cache headers.
    pub(crate) fn is_repeatable(&self) -> bool {
        const MUTATING_SUBCOMMANDS: [&str; 6] =
            ["write", "delete", "establish", "generate-token", "export", "register"];
        match &self.request {
            Request::Http { method, path, .. } => method == "GET" && !path.contains("/ca/leaf/"),
            Request::Command(argv) => {
                !argv.iter().any(|name| MUTATING_SUBCOMMANDS.contains(&name.as_str()))
            }
            Request::Dig { .. } => true,
        }
    }
}
