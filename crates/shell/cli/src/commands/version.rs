//! `consul version`: which official release this binary stands in for,
//! and which release of ours it is.

use model::release::{Build, COMPATIBLE_VERSION};
use serde_json::json;

use crate::goflag::FlagSet;
use crate::help::Page;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report};
use crate::verb::{Call, Verb};

/// Our own version.
pub(crate) const PROCONSUL_VERSION: &str = env!("CARGO_PKG_VERSION");

/// The agent protocol: spoken by default, oldest, newest.
const PROTOCOL: (u8, u8, u8) = (2, 2, 3);

pub(crate) struct Version {
    format: String,
}

impl Default for Version {
    fn default() -> Self {
        Self { format: "pretty".to_owned() }
    }
}

impl Verb for Version {
    const PAGE: Page = Page {
        path: "version",
        synopsis: "Shows which version this is",
        usage: &["[options]"],
        about: &["Shows the official version whose behaviour this binary has, and its own."],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(&mut self.format, "format", "How to print it: pretty or json.");
    }

    async fn run(self, _: &mut Call<'_>) -> Result<Report, Failure> {
        match self.format.as_str() {
            "pretty" => Ok(Report::text(pretty())),
            "json" => Ok(Report::json(&machine_readable(), Layout::Indented("   "))),
            other => Err(Failure::new(format!("Unknown format: {other}"))),
        }
    }
}

fn pretty() -> String {
    let (default, min, max) = PROTOCOL;
    let Build { revision, date } = Build::current();
    let revision =
        if revision.is_empty() { String::new() } else { format!("Revision {revision}\n") };
    format!(
        "Consul v{COMPATIBLE_VERSION}\nProconsul {PROCONSUL_VERSION}\n{revision}Build Date {date}\n\
         Protocol {default} spoken by default, understands {min} to {max} (agent will automatically \
         use protocol >{default} when speaking to compatible agents)\n"
    )
}

fn machine_readable() -> serde_json::Value {
    let (default, min, max) = PROTOCOL;
    json!({
        "Version": COMPATIBLE_VERSION,
        "Revision": Build::current().revision,
        "Prerelease": "",
        "BuildDate": Build::current().date,
        "RPC": { "Default": default, "Min": min, "Max": max },
    })
}
