//! Generates the `consul(1)` man page from the command registry. `consul -manual` prints it for
//! packagers, and `cargo xtask manual` writes it from source.

use std::fmt::Write;

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::commands::version::PROCONSUL_VERSION;
use crate::goflag::{FlagDoc, FlagSet};
use crate::help::guide;
use crate::registry::ENTRIES;
use crate::subcommand::{CommandEntry, EntryKind};

const HEADER: &str = "\
.SH NAME
consul \\- service discovery and service mesh across peered clusters
.SH SYNOPSIS
.B consul
.I command
.RI [ options ]
.RI [ arguments ]
.SH DESCRIPTION
An agent registers the services on its node, runs their health checks, and serves discovery queries over HTTP and DNS.
Peered clusters can discover the services that they export to each other.
This is Proconsul, a drop\\-in replacement for the Consul binary.
.PP
Options start with one or two dashes and must precede other arguments:
.BR \\-name\\ west ,
.BR \\-name=west .
Every command accepts
.BR \\-help .
";

const FOOTER: &str = "\
.SH ENVIRONMENT
The options above list the variables that provide their defaults. In addition:
.TP
.B CONSUL_HTTP_AUTH
HTTP basic authentication credentials for a proxy in front of the agent, as user:password.
.TP
.B CONSUL_HTTP_SSL
Set to true to connect to the agent over HTTPS.
.TP
.B CONSUL_HTTP_SSL_VERIFY
Set to false to skip verification of the agent's certificate.
.SH EXIT STATUS
0 on success, 1 on error, 127 for an unknown command. Some commands exit with 2, as noted in their descriptions.
.SH SHELL COMPLETION
.B consul \\-autocomplete\\-install
installs completion for bash, zsh and fish, and
.B consul \\-autocomplete\\-uninstall
removes it.
";

/// Returns the page in man(7) format.
pub(crate) fn page() -> String {
    let mut text =
        format!(".TH CONSUL 1 \"\" \"Proconsul {PROCONSUL_VERSION}\" \"User Commands\"\n");
    text.push_str(HEADER);
    let shared = shared_flags();
    text.push_str(".SH COMMANDS\n");
    for entry in guide::PAGES.map(CommandEntry::group).iter().chain(ENTRIES) {
        write_command(&mut text, entry, &shared);
    }
    text.push_str(
        ".SH CONNECTION OPTIONS\nCommands that contact an agent accept these options. Each command's help lists those that apply to it.\n",
    );
    for flag in &shared {
        write_option(&mut text, flag);
    }
    text.push_str(FOOTER);
    text
}

/// Returns the connection flags shared by most commands.
pub(crate) fn shared_flags() -> Vec<FlagDoc> {
    let mut flags = ClientFlags::default();
    let mut set = FlagSet::default();
    flags.bind(&mut set, FlagGroups::SERVER_TENANCY);
    set.docs()
}

fn write_command(text: &mut String, entry: &CommandEntry, shared: &[FlagDoc]) {
    let page = &entry.page;
    // Writing to a String cannot fail.
    let _ = writeln!(text, ".SS consul {}", escape_roff(page.path));
    if !matches!(entry.kind, EntryKind::Group) {
        for usage in page.usage {
            let usage = format!("consul {} {usage}", page.path);
            let _ = writeln!(text, ".B {}\n.br", escape_roff(usage.trim_end()));
        }
    }
    for about in page.paragraphs() {
        match about.strip_prefix("$ ") {
            Some(example) => {
                let _ = writeln!(text, ".PP\n.RS 4\n.nf\n$ {}\n.fi\n.RE", escape_roff(example));
            }
            None => {
                let _ = writeln!(text, ".PP\n{}", escape_roff(about));
            }
        }
    }
    for flag in entry.flags().iter().filter(|flag| !shared.contains(flag)) {
        write_option(text, flag);
    }
}

fn write_option(text: &mut String, flag: &FlagDoc) {
    let hint = if flag.hint.is_empty() { String::new() } else { format!("=<{}>", flag.hint) };
    let name = escape_roff(&format!("-{}{hint}", flag.name));
    let _ = writeln!(text, ".TP\n.B {name}\n{}", escape_roff(&flag.doc));
}

/// Escapes backslashes, dashes and a leading control character for roff. Dashes are escaped so that
/// flags copied from the rendered page are plain ASCII.
fn escape_roff(text: &str) -> String {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let text = text.replace('\\', "\\e").replace('-', "\\-").replace('…', "...");
    if text.starts_with(['.', '\'']) { format!("\\&{text}") } else { text }
}

#[cfg(test)]
mod tests {
    use super::{escape_roff, page};
    use crate::registry::ENTRIES;

    #[test]
    fn lists_every_command_and_option() {
        let page = page();
        for entry in ENTRIES {
            let heading = format!("\n.SS consul {}\n", escape_roff(entry.page.path));
            assert_eq!(page.matches(&heading).count(), 1, "{heading}");
            for flag in entry.flags() {
                assert!(
                    page.contains(&format!("\n.B \\-{}", escape_roff(flag.name))),
                    "{}",
                    flag.name
                );
            }
        }
    }

    #[test]
    fn uses_only_known_roff_requests() {
        const ROFF_REQUESTS: &[&str] = &[
            ".TH", ".SH", ".SS", ".B", ".BR", ".I", ".RI", ".PP", ".TP", ".RS", ".RE", ".nf",
            ".fi", ".br",
        ];
        for line in page().lines().filter(|line| line.starts_with(['.', '\''])) {
            assert!(ROFF_REQUESTS.contains(&line.split(' ').next().unwrap()), "{line}");
        }
        assert_eq!(escape_roff(".x -a\\b"), "\\&.x \\-a\\eb");
    }
}
