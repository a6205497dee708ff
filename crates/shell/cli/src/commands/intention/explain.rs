//! `consul intention explain`.

use serde::Deserialize;

use super::check::{self, RequestFlags};
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Explain {
    http: ClientFlags,
    request: RequestFlags,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Explanation {
    allowed: bool,
    reason: String,
    intentions: Vec<String>,
}

impl Subcommand for Explain {
    const PAGE: HelpPage = HelpPage {
        path: "intention explain",
        synopsis: "Explain why a connection is allowed or denied",
        usage: &["[options] SRC DST"],
        about: &[
            "Explain why a connection from the source service SRC to the destination service DST \
             is allowed or denied. The output shows the intention or default policy that \
             determines the result, followed by any other matching intentions that were not \
             applied. The exit code is 0 if the connection is allowed, 1 if it is denied, and 2 \
             if an error occurs. Use -method, -path or -header to explain one HTTP request.",
            "$ consul intention explain web db",
            "$ consul intention explain peer:east/web db",
            "$ consul intention explain -path=/admin -header=\"x-role: admin\" web api",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;
    const FLAG_ERROR_EXIT: u8 = 2;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.request.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let explanation: Explanation =
            check::check_connection(call, &self.http, &self.request, true)
                .await
                .map_err(|failure| failure.exit(2))?;
        let exit = u8::from(!explanation.allowed);
        Ok(Report::lines(explanation.lines()).exit(exit))
    }
}

impl Explanation {
    fn lines(&self) -> Vec<String> {
        let verdict = if self.allowed { "Allowed" } else { "Denied" };
        let mut lines = vec![format!("{verdict}: {}", self.reason)];
        let is_deciding = |intention: &String| self.reason.ends_with(intention.as_str());
        let others: Vec<&String> =
            self.intentions.iter().filter(|intention| !is_deciding(intention)).collect();
        if !others.is_empty() {
            lines.push("Other matching intentions (not applied):".to_owned());
            lines.extend(others.into_iter().map(|other| format!("  {other}")));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::Explanation;

    #[test]
    fn lists_deciding_intention_before_ineffective_ones() {
        let lines = |reason: &str, intentions: &[&str]| {
            let intentions = intentions.iter().map(|intention| (*intention).to_owned()).collect();
            Explanation { allowed: false, reason: reason.to_owned(), intentions }.lines().join("|")
        };
        let decided = lines("Matched L4 intention: a => b", &["a => b", "* => b"]);
        assert_eq!(
            decided,
            "Denied: Matched L4 intention: a => b|Other matching intentions (not applied):|  * \
             => b"
        );
        assert_eq!(lines("Default intention policy", &[]), "Denied: Default intention policy");
    }
}
