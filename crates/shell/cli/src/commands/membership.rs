//! `consul join` and `consul force-leave`: who belongs to the cluster.

use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Arguments, Call, Verb};

#[derive(Default)]
pub(crate) struct Join {
    http: ClientFlags,
    wan: bool,
}

impl Verb for Join {
    const PAGE: Page = Page {
        path: "join",
        synopsis: "Makes the agent join a cluster",
        usage: &["[options] ADDRESS..."],
        about: &[
            "Makes the agent join the cluster of the agents at these addresses. One that answers \
             is enough.",
            "$ consul join 10.0.0.2 10.0.0.3",
        ],
    };
    const ARGUMENTS: Arguments = Arguments::Taken;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CP);
        set.switch(&mut self.wan, "wan", "Join a server of another datacenter.");
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        if call.args.is_empty() {
            return Err(Failure::new("At least one address to join must be specified."));
        }
        let client = call.client(&self.http)?;
        let wan = if self.wan { "1" } else { "" };
        let mut joined = 0;
        for address in call.args.clone() {
            let request = client.put(&format!("/v1/agent/join/{address}")).query_opt("wan", wan);
            match request.send_ok().await {
                Ok(_) => joined += 1,
                Err(error) => call.say(&format!("Error joining address '{address}': {error}")),
            }
        }
        match joined {
            0 => Err(Failure::new("Failed to join any nodes.")),
            _ => Ok(Report::text(format!(
                "Successfully joined cluster by contacting {joined} nodes."
            ))),
        }
    }
}

#[derive(Default)]
pub(crate) struct ForceLeave {
    http: ClientFlags,
    prune: bool,
    wan: bool,
}

impl Verb for ForceLeave {
    const PAGE: Page = Page {
        path: "force-leave",
        synopsis: "Lets a member that is gone count as one that has left",
        usage: &["[options] NODE"],
        about: &[
            "Lets a member that failed and will not come back count as one that has left, so that \
             nobody looks for it any more. One that still runs joins again by itself.",
            "$ consul force-leave old-node",
        ],
    };
    const ARGUMENTS: Arguments = Arguments::Taken;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CP);
        set.switch(&mut self.prune, "prune", "Take it off the list of members too.");
        set.switch(&mut self.wan, "wan", "Only among the servers of all datacenters.");
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let [node] = call.args.as_slice() else {
            return Err(Failure::new("A single node name must be specified to force leave."));
        };
        let given = |flag: bool| if flag { "1" } else { "" };
        let client = call.client(&self.http)?;
        let request = client.put(&format!("/v1/agent/force-leave/{node}"));
        let request = request.query_opt("prune", given(self.prune));
        let request = request.query_opt("wan", given(self.wan));
        request.send_ok().await.doing("Error force leaving")?;
        Ok(Report::silent())
    }
}
