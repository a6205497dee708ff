//! Help that spans commands: their grouping by task, the first steps, and each page's next step.

use super::HelpPage;

/// The top-level commands by task. Each appears exactly once.
pub(super) const TASKS: [(&str, &str); 6] = [
    ("Set up a cluster", "cluster agent migrate validate"),
    ("Connect services and clusters", "connect peering services intention config catalog"),
    ("Check and diagnose", "status doctor troubleshoot members monitor info rtt debug version"),
    ("Control access", "acl login logout partition namespace tls keygen keyring"),
    ("Operate agents and servers", "snapshot operator maint reload join leave force-leave"),
    ("Store data and coordinate", "kv lock watch event exec"),
];

pub(super) const FIRST_STEPS: &[&str] = &[
    "1. Create a secure cluster (with the package, use sudo for 1 and 2):",
    "$ consul cluster init -datacenter east",
    "2. Add an application that listens on port 9001 to the service mesh:",
    "$ consul connect install api -port 9001",
    "3. Let the service web of another cluster, west, call it:",
    "$ consul peering generate-token -name west -export api -allow web",
    "`consul help tutorial` peers two clusters on this machine. `consul status` shows what is \
     running, and `consul help COMMAND` explains a command.",
];

const HELP: HelpPage = HelpPage {
    path: "help",
    synopsis: "Explain a command or a topic",
    usage: &[],
    about: &[
        "Print the help of a command, or list the commands by task:",
        "$ consul help peering establish",
        "`consul help http-options` describes the flags that select the agent and the ACL token.",
    ],
};

pub(super) const TUTORIAL: HelpPage = HelpPage {
    path: "help tutorial",
    synopsis: "Peer two clusters on one machine",
    usage: &[],
    about: &[
        "1. Start two development clusters, which have no ACLs and keep no data. Stop any other \
         agent on this machine first. Each command of steps 1, 2 and 4 keeps running in its own \
         terminal, until Ctrl-C.",
        "$ consul agent -dev -datacenter east",
        "$ consul agent -dev -datacenter west -bind 127.0.0.2 -client 127.0.0.2 -hcl \
         'ports { sidecar_min_port = 21100 }'",
        "2. Start an application, and add it to east as the service api:",
        "$ python3 -m http.server 9001 -b 127.0.0.1 -d \"$(mktemp -d)\"",
        "$ consul connect run api -port 9001",
        "3. Export api, allow web to call it, and peer the clusters. The warning about other \
         machines does not apply here.",
        "$ consul peering generate-token -name west -export api -allow web > peering.token",
        "$ consul peering establish -http-addr 127.0.0.2:8500 -name east -peering-token \
         @peering.token",
        "4. Add web to west, with a local port that leads to api:",
        "$ consul connect run web -http-addr 127.0.0.2:8500 -upstream peer:east/api:9100",
        "5. Call api, which returns a directory listing, and check the result:",
        "$ curl http://127.0.0.1:9100/",
        "$ consul status",
        "The web UI of east is at `http://127.0.0.1:8500/ui/`. For secure clusters on separate \
         hosts, see `consul help cluster init`.",
    ],
};

/// The pages of `consul help` itself, for the manual and the reference.
pub(crate) const PAGES: [HelpPage; 2] = [HELP, TUTORIAL];

/// Returns the paragraphs that end the page at `path`: its namesake, and the next step.
pub(super) fn next_steps(path: &str) -> &'static [&'static str] {
    NEXT_STEPS.iter().find(|(paths, _)| paths.contains(&path)).map_or(&[], |(_, steps)| steps)
}

const NEXT_STEPS: &[(&[&str], &[&str])] = &[
    (
        &["cluster init"],
        &["Next, add hosts with `consul cluster join`, and services with `consul connect \
           install`. For two clusters on one machine, see `consul help tutorial`."],
    ),
    (
        &["cluster join"],
        &["Next, add this host's services with `consul connect install`. For an agent that you \
           configured yourself, use `consul join` instead of this command."],
    ),
    (&["cluster login"], &["To log in with an identity provider instead, use `consul login`."]),
    (
        &["connect install", "connect run"],
        &["Next, allow a caller with `consul intention create`, or offer the service to another \
           cluster: see `consul help peering`. To call an upstream, connect to its port on \
           127.0.0.1."],
    ),
    (
        &["doctor"],
        &[
            "`consul status` gives an overview, and `consul peering doctor` the details of a peering.",
        ],
    ),
    (
        &["intention create"],
        &["Next, give the caller a port for the destination: see `consul help connect`."],
    ),
    (&["join"], &["To set up a new host with a join token, use `consul cluster join` instead."]),
    (&["login"], &["To get a management token on a server, use `consul cluster login` instead."]),
    (&["peering doctor"], &["`consul doctor` also checks the rest of the cluster."]),
    (
        &["peering establish"],
        &[
            "Next, give a caller a local port that leads to a service of the peer:",
            "$ consul connect install web -upstream peer:cluster-01/api:9100",
        ],
    ),
    (
        &["peering generate-token"],
        &[
            "Next, use the token in the other cluster:",
            "$ consul peering establish -name cluster-01 -peering-token <token>",
        ],
    ),
    (
        &["services export"],
        &[
            "Next, allow a service of the peer to call it:",
            "$ consul intention create peer:cluster-02/frontend web",
        ],
    ),
];
