//! Renders help pages in Consul's layout: usage, description, then flags. Command-specific flags
//! are listed before the HTTP API flags, because users consult them more often.

use syntax::flags::{format_flag, wrap_paragraph};

use crate::goflag::{FlagDoc, Section};

/// A command's help text, excluding its flags.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HelpPage {
    /// Full command name, such as `peering establish`.
    pub(crate) path: &'static str,
    /// One-line summary for the parent's command list.
    pub(crate) synopsis: &'static str,
    /// Arguments shown after the command name, one entry per usage line.
    pub(crate) usage: &'static [&'static str],
    /// Description paragraphs; those starting with `$ ` are examples.
    pub(crate) about: &'static [&'static str],
}

/// Renders the help page of a subcommand.
pub(crate) fn command_help(page: &HelpPage, flags: &[FlagDoc]) -> String {
    let mut text = usage_and_description(page);
    for (section, title) in
        [(Section::Command, "Command Options"), (Section::Http, "HTTP API Options")]
    {
        let mut flags = flags.iter().filter(|flag| flag.section == section).peekable();
        if flags.peek().is_some() {
            text.push_str(&format!("\n{title}\n"));
        }
        text.extend(flags.map(|flag| format_flag(flag.name, flag.hint, &flag.doc)));
    }
    text
}

/// Renders the help page of a command group, listing its subcommands.
pub(crate) fn group_help<'a>(
    page: &HelpPage,
    children: impl Iterator<Item = &'a HelpPage>,
) -> String {
    let rows =
        children.map(|child| (child.path.rsplit(' ').next().unwrap_or_default(), child.synopsis));
    format!("{}\nSubcommands:\n{}", usage_and_description(page), format_command_list(rows))
}

/// Renders the top-level help page.
pub(crate) fn top_level_help<'a>(pages: impl Iterator<Item = &'a HelpPage>) -> String {
    let rows = pages.map(|page| (page.path, page.synopsis));
    format!(
        "Usage: consul [--version] [--help] <command> [<args>]\n\nAvailable commands are:\n{}",
        format_command_list(rows)
    )
}

fn usage_and_description(page: &HelpPage) -> String {
    let mut text = String::new();
    for usage in page.usage {
        let line = format!("Usage: consul {} {usage}", page.path);
        text.push_str(line.trim_end());
        text.push('\n');
    }
    for about in page.about {
        text.push('\n');
        if about.starts_with("$ ") {
            text.push_str(&format!("      {about}\n"));
        } else {
            text.push_str(&wrap_paragraph(about, 2));
        }
    }
    text
}

fn format_command_list<'a>(rows: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let rows: Vec<_> = rows.collect();
    let width = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    rows.iter().map(|(name, synopsis)| format!("    {name:width$}    {synopsis}\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::{HelpPage, command_help};
    use crate::goflag::{FlagSet, Section};

    const PAGE: HelpPage = HelpPage {
        path: "x y",
        synopsis: "Does y",
        usage: &["[options] NAME"],
        about: &["Does y.", "$ consul x y name"],
    };

    #[test]
    fn page_has_usage_description_and_sorted_flag_sections() {
        let (mut token, mut name, mut cas) = (None, String::new(), false);
        let mut set = FlagSet::default();
        set.switch(&mut cas, "cas", "Compare first.");
        set.string(&mut name, "a-name", "A name.");
        set.section(Section::Http);
        set.optional_string(&mut token, "token", "value", "A token.");
        assert_eq!(
            command_help(&PAGE, &set.docs()),
            "Usage: consul x y [options] NAME\n\n  Does y.\n\n      $ consul x y name\n\
             \nCommand Options\n\n  -a-name=<string>\n     A name.\n\n  -cas\n     Compare first.\n\
             \nHTTP API Options\n\n  -token=<value>\n     A token.\n"
        );
    }
}
