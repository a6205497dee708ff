//! Runs docs/peering/acls.md, and checks that the guide's policies are minimal.

use product_tests::binary::Build;

use super::{read, run_page};

/// An ACL rule in the guide, and a command that must be denied if the rule is lowered from `write`
/// to `read`.
struct RequiredRule {
    cluster: &'static str,
    /// Policy name, as in the guide's file `NAME-policy.hcl`.
    policy: &'static str,
    /// Pattern that selects the rule's line in the policy file.
    line: &'static str,
    command: &'static str,
    arguments: &'static str,
}

const fn rule(
    cluster: &'static str,
    policy: &'static str,
    line: &'static str,
    command: &'static str,
    arguments: &'static str,
) -> RequiredRule {
    RequiredRule { cluster, policy, line, command, arguments }
}

const REQUIRED_RULES: [RequiredRule; 8] = [
    rule("east", "peering", "peering", "peering generate-token", "-name other"),
    rule(
        "west",
        "peering",
        "peering",
        "peering establish",
        "-name b -peering-token @peering-token",
    ),
    rule("east", "export", "mesh", "services export", "-name db -consumer-peers other"),
    rule("east", "db", "\"db\"", "services register", "db.hcl"),
    rule("east", "db", "sidecar", "services register", "db.hcl"),
    rule("west", "web", "\"web\"", "services register", "web.hcl"),
    rule("west", "web", "sidecar", "services register", "web.hcl"),
    rule("east", "intentions", "intentions", "config write", "intentions.hcl"),
];

impl RequiredRule {
    /// Returns a Markdown section in the guide's format. The section creates a token with this rule
    /// lowered to `read` and expects the command to be denied.
    fn render_section(&self, number: usize) -> String {
        let Self { cluster, policy, line, command, arguments } = self;
        let terminal = if *cluster == "east" { "**Terminal 1**" } else { "**Terminal 2**" };
        let admin = format!("-token-file {cluster}-admin.token");
        format!(
            "## The {policy} policy in {cluster} needs its {line} rule\n\
             {terminal}\n```sh\nset -e\n\
             sed '/{line}/s/write/read/' {policy}-policy.hcl > weak.hcl\n\
             consul acl policy create {admin} -name weak-{number} -rules @weak.hcl\n\
             consul acl token create {admin} -policy-name weak-{number} > weak.txt\n\
             awk '/^SecretID/ {{print $2}}' weak.txt > weak.token\n```\n\
             {terminal}\n```sh\nconsul {command} -token-file weak.token {arguments}\n```\n\
             <!-- expect\nexit 1\nstderr lacks permission\nstderr :write'\n-->\n"
        )
    }
}

#[test]
fn the_guide_runs_and_each_of_its_write_permissions_is_required() {
    let guide = read("docs/peering/acls.md");
    // The guide links to another page for the step that creates the peering.
    let (before, after) = guide.split_at(guide.find("## Run the destination service").unwrap());
    let mut page = read("tests/data/pages/acl-clusters.md") + before;
    page.push_str(&read("tests/data/pages/acl-peering.md"));
    page.push_str(after);
    page.extend(
        REQUIRED_RULES.iter().enumerate().map(|(number, rule)| rule.render_section(number)),
    );
    let (outcome, transcript) = run_page(page, Build::Plain, &[]);
    let outcome = outcome.unwrap_or_else(|failure| panic!("{transcript}\nThe guide {failure}"));
    assert!(outcome.commands > 40, "only {} commands were run", outcome.commands);
}
