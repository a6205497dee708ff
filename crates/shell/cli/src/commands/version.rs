//! `consul version`: prints the compatible Consul version and the Proconsul version.

use model::release::{Build, COMPATIBLE_VERSION};
use serde_json::json;

use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report};
use crate::subcommand::{Invocation, Subcommand};

/// Proconsul's own version.
pub(crate) const PROCONSUL_VERSION: &str = env!("CARGO_PKG_VERSION");

/// Agent protocol versions: default, minimum and maximum.
const PROTOCOL_VERSIONS: (u8, u8, u8) = (2, 2, 3);

pub(crate) struct Version {
    format: String,
}

impl Default for Version {
    fn default() -> Self {
        Self { format: "pretty".to_owned() }
    }
}

impl Subcommand for Version {
    const PAGE: HelpPage = HelpPage {
        path: "version",
        synopsis: "Print version information",
        usage: &["[options]"],
        about: &[
            "Print the Proconsul version and the version of Consul with which it is compatible.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(&mut self.format, "format", "Output format: pretty (default) or json.");
    }

    async fn run(self, _: &mut Invocation<'_>) -> Result<Report, Failure> {
        match self.format.as_str() {
            "pretty" => Ok(Report::text(version_text())),
            "json" => Ok(Report::json(&version_json(), Layout::Indented("   "))),
            other => Err(Failure::new(format!("Unknown format: {other}"))),
        }
    }
}

fn version_text() -> String {
    let (default, min, max) = PROTOCOL_VERSIONS;
    let Build { revision, date } = Build::current();
    let revision =
        if revision.is_empty() { String::new() } else { format!("Revision {revision}\n") };
    format!(
        "Consul v{COMPATIBLE_VERSION}\nProconsul {PROCONSUL_VERSION}\n{revision}Build Date {date}\n\
         Protocol {default} spoken by default, understands {min} to {max} (agent will automatically \
         use protocol >{default} when speaking to compatible agents)\n"
    )
}

fn version_json() -> serde_json::Value {
    let (default, min, max) = PROTOCOL_VERSIONS;
    json!({
        "Version": COMPATIBLE_VERSION,
        "Revision": Build::current().revision,
        "Prerelease": "",
        "BuildDate": Build::current().date,
        "RPC": { "Default": default, "Min": min, "Max": max },
    })
}
