//! `consul connect reload`: replaces the process of a running built-in proxy.

use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct Reload {
    pid: i64,
}

impl Subcommand for Reload {
    const PAGE: HelpPage = HelpPage {
        path: "connect reload",
        synopsis: "Upgrade a running sidecar or gateway without losing a call",
        usage: &["-pid PID"],
        about: &[
            "Make a built-in proxy start the installed binary, which takes over its ports once it \
             is configured. The old process keeps its connections for up to an hour. If the new \
             process fails, the old one keeps running and the command fails.",
            "$ consul connect reload -pid 4711",
            "Run it as root or as the proxy's user. For a packaged unit, use `systemctl reload`.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.int(
            &mut self.pid,
            "pid",
            "ID of the process that was started as `consul connect proxy`, `run` or `install`. It \
             stays the same across reloads. Required.",
        );
    }

    async fn run(self, _: &mut Invocation<'_>) -> Result<Report, Failure> {
        let pid = i32::try_from(self.pid).ok().filter(|pid| *pid > 0);
        let pid = pid.ok_or_else(|| Failure::new("-pid must be the ID of the proxy's process"))?;
        let new = proxy_session::request_reload(pid).await.context("Error reloading the proxy")?;
        Ok(Report::line(format!("Reloaded the proxy: new connections go to process {new}")))
    }
}
