//! The manual page `consul(1)`, made of the registry of commands. `consul -manual` prints it, for
//! whoever builds a package; `cargo xtask manual` writes it from the sources.

use std::fmt::Write;

use crate::client::flags::{ClientFlags, Groups};
use crate::commands::version::PROCONSUL_VERSION;
use crate::goflag::{FlagDoc, FlagSet};
use crate::registry::ENTRIES;
use crate::verb::{Entry, Kind};

const BEGINNING: &str = "\
.SH NAME
consul \\- find services, and connect clusters that keep their own
.SH SYNOPSIS
.B consul
.I command
.RI [ options ]
.RI [ arguments ]
.SH DESCRIPTION
An agent keeps the services of its machine, checks their health, and answers who asks for them, by HTTP and DNS.
Clusters that are peered see the services that each exports to the other.
This is Proconsul, which stands in for the official binary of the same name.
.PP
Options begin with one dash or two, and come before other arguments:
.BR \\-name\\ west ,
.BR \\-name=west .
Every command has
.BR \\-help .
";

const END: &str = "\
.SH ENVIRONMENT
Each option above names the variable that is its default. Besides them:
.TP
.B CONSUL_HTTP_AUTH
User and password for a proxy before the agent, as user:password.
.TP
.B CONSUL_HTTP_SSL
true means https where the address does not say.
.TP
.B CONSUL_HTTP_SSL_VERIFY
false means that the agent may show any certificate.
.SH EXIT STATUS
0 success, 1 error, 2 nothing found or not allowed where a command says so, 127 no such command.
.SH SHELL COMPLETION
.B consul \\-autocomplete\\-install
sets it up for bash, zsh and fish,
.B consul \\-autocomplete\\-uninstall
takes it back.
";

/// The page in the language of man(7).
pub(crate) fn page() -> String {
    let mut text =
        format!(".TH CONSUL 1 \"\" \"Proconsul {PROCONSUL_VERSION}\" \"User Commands\"\n");
    text.push_str(BEGINNING);
    let shared = shared_flags();
    text.push_str(".SH COMMANDS\n");
    for entry in ENTRIES {
        command(&mut text, entry, &shared);
    }
    text.push_str(
        ".SH CONNECTION OPTIONS\nCommands that ask an agent take these, as far as they apply; their help says which.\n",
    );
    for flag in &shared {
        option(&mut text, flag);
    }
    text.push_str(END);
    text
}

/// The flags that say which agent is asked, and for whom.
pub(crate) fn shared_flags() -> Vec<FlagDoc> {
    let mut flags = ClientFlags::default();
    let mut set = FlagSet::default();
    flags.bind(&mut set, Groups::CSM);
    set.docs()
}

fn command(text: &mut String, entry: &Entry, shared: &[FlagDoc]) {
    let page = &entry.page;
    // Writing to a String cannot fail.
    let _ = writeln!(text, ".SS consul {}", escaped(page.path));
    if !matches!(entry.kind, Kind::Group) {
        for usage in page.usage {
            let usage = format!("consul {} {usage}", page.path);
            let _ = writeln!(text, ".B {}\n.br", escaped(usage.trim_end()));
        }
    }
    for about in page.about {
        match about.strip_prefix("$ ") {
            Some(example) => {
                let _ = writeln!(text, ".PP\n.RS 4\n.nf\n$ {}\n.fi\n.RE", escaped(example));
            }
            None => {
                let _ = writeln!(text, ".PP\n{}", escaped(about));
            }
        }
    }
    for flag in entry.flags().iter().filter(|flag| !shared.contains(flag)) {
        option(text, flag);
    }
}

fn option(text: &mut String, flag: &FlagDoc) {
    let hint = if flag.hint.is_empty() { String::new() } else { format!("=<{}>", flag.hint) };
    let name = escaped(&format!("-{}{hint}", flag.name));
    let _ = writeln!(text, ".TP\n.B {name}\n{}", escaped(&flag.doc));
}

/// A text that means itself: no escape, no request at the beginning, dashes that can be copied.
fn escaped(text: &str) -> String {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let text = text.replace('\\', "\\e").replace('-', "\\-").replace('…', "...");
    if text.starts_with(['.', '\'']) { format!("\\&{text}") } else { text }
}

#[cfg(test)]
mod tests {
    use super::{escaped, page};
    use crate::registry::ENTRIES;

    #[test]
    fn every_command_and_option_is_in_it() {
        let page = page();
        for entry in ENTRIES {
            let heading = format!("\n.SS consul {}\n", escaped(entry.page.path));
            assert_eq!(page.matches(&heading).count(), 1, "{heading}");
            for flag in entry.flags() {
                assert!(page.contains(&format!("\n.B \\-{}", escaped(flag.name))), "{}", flag.name);
            }
        }
    }

    #[test]
    fn only_known_requests_begin_a_line() {
        const KNOWN: &[&str] = &[
            ".TH", ".SH", ".SS", ".B", ".BR", ".I", ".RI", ".PP", ".TP", ".RS", ".RE", ".nf",
            ".fi", ".br",
        ];
        for line in page().lines().filter(|line| line.starts_with(['.', '\''])) {
            assert!(KNOWN.contains(&line.split(' ').next().unwrap()), "{line}");
        }
        assert_eq!(escaped(".x -a\\b"), "\\&.x \\-a\\eb");
    }
}
