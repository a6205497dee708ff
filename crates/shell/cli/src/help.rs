//! Renders help pages: usage, description, then flags. Only the end of a long page remains on the
//! screen, so the HTTP API flags are merely named, and the examples and the next step come last.

pub(crate) mod guide;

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

impl HelpPage {
    /// Returns the description, followed by the next steps.
    pub(crate) fn paragraphs(&self) -> impl Iterator<Item = &'static str> {
        self.about.iter().chain(guide::next_steps(self.path)).copied()
    }
}

/// Number of lines above which a page repeats its examples at the end.
const SCREEN_LINES: usize = 40;
const HTTP_OPTIONS_TOPIC: &str = "http-options";
const TUTORIAL_TOPIC: &str = "tutorial";
/// The arguments of `consul help` that are not commands.
pub(crate) const TOPICS: [&str; 2] = [HTTP_OPTIONS_TOPIC, TUTORIAL_TOPIC];

/// Renders the help page of a subcommand.
pub(crate) fn command_help(page: &HelpPage, flags: &[FlagDoc]) -> String {
    let mut text = usage_and_description(page);
    let own = describe_flags(flags, Section::Command);
    if !own.is_empty() {
        text.push_str(&format!("\nCommand Options\n{own}"));
    }
    let http = flags.iter().filter(|flag| flag.section == Section::Http);
    let names: Vec<String> = http.map(|flag| format!("-{}", flag.name)).collect();
    if !names.is_empty() {
        text.push_str(&format!("\nHTTP API Options (see `consul help {HTTP_OPTIONS_TOPIC}`)\n\n"));
        text.push_str(&wrap_paragraph(&names.join(" "), 2));
    }
    let next = format_paragraphs(guide::next_steps(page.path));
    let mut examples = page.about.iter().filter(|it| it.starts_with("$ ")).peekable();
    if examples.peek().is_some() && text.lines().chain(next.lines()).count() > SCREEN_LINES {
        text.push_str("\nExamples\n\n");
        text.extend(examples.map(|example| format!("      {example}\n")));
    }
    text + &next
}

/// Renders one of the [`TOPICS`]. `shared` are the flags that most commands accept.
pub(crate) fn topic_help(name: &str, shared: &[FlagDoc]) -> Option<String> {
    let (title, body) = match name {
        HTTP_OPTIONS_TOPIC => ("HTTP API Options", describe_flags(shared, Section::Http)),
        TUTORIAL_TOPIC => (guide::TUTORIAL.synopsis, format_paragraphs(guide::TUTORIAL.about)),
        _ => return None,
    };
    Some(format!("{title}\n{body}"))
}

fn describe_flags(flags: &[FlagDoc], section: Section) -> String {
    let flags = flags.iter().filter(|flag| flag.section == section);
    flags.map(|flag| format_flag(flag.name, flag.hint, &flag.doc)).collect()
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
    let pages: Vec<_> = pages.collect();
    let width = pages.iter().map(|page| page.path.len()).max().unwrap_or(0);
    let mut text = String::from(
        "Usage: consul [--version] [--help] <command> [<args>]\n\n\
         Proconsul connects services within and across clusters. It is a drop-in\n\
         replacement for Consul.\n\nAvailable commands are:\n",
    );
    for (task, names) in guide::TASKS {
        text.push_str(&format!("\n  {task}\n"));
        let listed = names.split(' ').filter_map(|name| pages.iter().find(|it| it.path == name));
        text.extend(listed.map(|page| format!("    {:width$}    {}\n", page.path, page.synopsis)));
    }
    format!("{text}\nFirst steps with Proconsul:\n{}", format_paragraphs(guide::FIRST_STEPS))
}

fn usage_and_description(page: &HelpPage) -> String {
    let mut text = String::new();
    for usage in page.usage {
        let line = format!("Usage: consul {} {usage}", page.path);
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text + &format_paragraphs(page.about)
}

fn format_paragraphs(paragraphs: &[&str]) -> String {
    let mut text = String::new();
    for about in paragraphs {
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
             \nHTTP API Options (see `consul help http-options`)\n\n  -token\n"
        );
    }
}
