//! Parses the walkthrough document into executable steps. Commands, files and expected output come
//! from the text that readers see, and HTML comments add directives for the test runner.
//!
//! | Markup | Meaning |
//! | --- | --- |
//! | `**Terminal 1**` above an `sh` block | commands for that terminal, run by one `sh -c` |
//! | an `sh` block ending in ` &` | a background process |
//! | an `sh` block of `export NAME=value` lines | environment variables for that terminal |
//! | **`NAME`** above an `hcl` or `json` block | a file to create |
//! | a `text` block below a command | the command's expected output; see `output_pattern` |
//! | `<!-- expect … -->` below a command | additional checks on the command's result |
//! | `<!-- randomize: … -->` | names and ports randomized in each run |
//! | `<!-- not run -->` above a block | a block that the runner skips |

use super::expectation::Expectation;

#[derive(Debug, Default, PartialEq)]
pub(super) struct Page {
    /// Names and ports to randomize.
    pub(super) names: Vec<String>,
    /// Environment variables as (terminal, name, value).
    pub(super) env: Vec<(String, String, String)>,
    /// Files and commands, in page order.
    pub(super) steps: Vec<Step>,
}

/// One executable code block of the walkthrough document.
#[derive(Debug, PartialEq)]
pub(super) struct Step {
    /// Heading of the enclosing section.
    pub(super) section: String,
    /// Line number of the opening fence.
    pub(super) line: usize,
    pub(super) action: Action,
}

#[derive(Debug, PartialEq)]
pub(super) enum Action {
    File {
        name: String,
        text: String,
    },
    Command {
        terminal: String,
        text: String,
        expectation: Expectation,
    },
    /// A background process. `name` is its log file name without `.log`.
    Process {
        terminal: String,
        text: String,
        name: String,
    },
}

/// The label and directives found in the text before a code block.
#[derive(Debug, Default)]
struct Preamble {
    /// The last non-blank line before the code block.
    label: String,
    skipped: bool,
}

/// Parses the Markdown source of the walkthrough. Errors include the line number.
pub(super) fn parse(text: &str) -> Result<Page, String> {
    let mut page = Page::default();
    let (mut section, mut preamble) = (String::new(), Preamble::default());
    let mut lines = text.lines().enumerate().map(|(at, line)| (at + 1, line));
    while let Some((line_number, line)) = lines.next() {
        let at = |e: String| format!("line {line_number}: {e}");
        if let Some(heading) = line.strip_prefix("## ") {
            section = heading.trim().to_owned();
            preamble = Preamble::default();
        } else if let Some(language) = line.strip_prefix("```") {
            let mut block = String::new();
            loop {
                match lines.next() {
                    Some((_, "```")) => break,
                    Some((_, line)) => block.extend([line, "\n"]),
                    None => return Err(at("the block is never closed".to_owned())),
                }
            }
            let preamble = std::mem::take(&mut preamble);
            if !preamble.skipped {
                page.add_block(language.trim(), &preamble.label, block, &section, line_number)
                    .map_err(at)?;
            }
        } else if let Some(rest) = line.strip_prefix("<!--") {
            let mut comment = rest.to_owned();
            while !comment.contains("-->") {
                let (_, line) =
                    lines.next().ok_or_else(|| at("the comment is never closed".to_owned()))?;
                comment.extend(["\n", line]);
            }
            let comment = comment.split("-->").next().unwrap_or_default().trim();
            preamble.skipped |= comment == "not run";
            page.apply_comment(comment).map_err(at)?;
        } else if !line.trim().is_empty() {
            line.trim().clone_into(&mut preamble.label);
        }
    }
    Ok(page)
}

impl Page {
    fn add_block(
        &mut self,
        language: &str,
        label: &str,
        text: String,
        section: &str,
        line: usize,
    ) -> Result<(), String> {
        let label = label.strip_prefix("**").and_then(|label| label.strip_suffix("**"));
        let action = match language {
            "sh" => {
                let terminal = label
                    .filter(|label| label.starts_with("Terminal "))
                    .ok_or("missing terminal label; add a line above such as **Terminal 1**")?
                    .to_owned();
                if text.lines().all(|line| line.starts_with("export ")) {
                    let exports = parse_exports(&text)?.into_iter();
                    self.env.extend(exports.map(|(name, value)| (terminal.clone(), name, value)));
                    return Ok(());
                }
                parse_command(terminal, text)?
            }
            "hcl" | "json" => {
                let name = label
                    .and_then(|label| label.strip_prefix('`')?.strip_suffix('`'))
                    .ok_or("missing file name; add a line above such as **`NAME`**")?;
                Action::File { name: name.to_owned(), text }
            }
            "text" => return self.last_expectation_mut()?.set_documented_output(&text),
            other => return Err(format!("unsupported block type `{other}`")),
        };
        self.steps.push(Step { section: section.to_owned(), line, action });
        Ok(())
    }

    /// Applies the directive in an HTML comment, if any.
    fn apply_comment(&mut self, comment: &str) -> Result<(), String> {
        if let Some(names) = comment.strip_prefix("randomize:") {
            self.names.extend(names.split_whitespace().map(str::to_owned));
        } else if let Some(conditions) = comment.strip_prefix("expect") {
            self.last_expectation_mut()?.add_conditions(conditions)?;
        }
        Ok(())
    }

    /// Returns the expectation of the most recent command.
    fn last_expectation_mut(&mut self) -> Result<&mut Expectation, String> {
        match self.steps.last_mut().map(|step| &mut step.action) {
            Some(Action::Command { expectation, .. }) => Ok(expectation),
            _ => Err("expected output must follow a command".to_owned()),
        }
    }
}

fn parse_command(terminal: String, text: String) -> Result<Action, String> {
    let Some(background) = text.trim_end().strip_suffix('&') else {
        return Ok(Action::Command { terminal, text, expectation: Expectation::default() });
    };
    let parts =
        background.trim_end().strip_suffix(".log 2>&1").and_then(|rest| rest.rsplit_once(" > "));
    let (text, name) = parts.ok_or("write a background process as `COMMAND > NAME.log 2>&1 &`")?;
    Ok(Action::Process { terminal, text: text.to_owned(), name: name.to_owned() })
}

/// Parses the `export NAME=value` lines of a block.
fn parse_exports(block: &str) -> Result<Vec<(String, String)>, String> {
    let pairs = block.lines().filter_map(|line| line.strip_prefix("export "));
    pairs
        .map(|pair| {
            let (name, value) =
                pair.split_once('=').ok_or_else(|| format!("`{pair}` is not NAME=value"))?;
            Ok((name.to_owned(), value.to_owned()))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = "# T\n<!-- randomize: x 81 -->\n**Terminal 1**\n\n```sh\nexport ADDR=127.0.0.1:81\n```\n\
        ## First\nWrite a file:\n\n**`a.hcl`**\n\n```hcl\nx = 1\n```\n**Terminal 2**\n```sh\necho x\n```\nIt prints:\n```text\nx\n```\n\
        <!-- expect within 3s\ncontains x\n-->\n**Terminal 1**\n```sh\nsleep 9 > nap.log 2>&1 &\n```\n<!-- not run -->\n```sh\nrm x\n```\n";

    #[test]
    fn parses_names_files_commands_and_processes() {
        let page = parse(PAGE).unwrap();
        assert_eq!(page.names, ["x", "81"]);
        assert_eq!(page.env, [("Terminal 1".into(), "ADDR".into(), "127.0.0.1:81".into())]);
        assert_eq!(page.steps.len(), 3);
        let file = Action::File { name: "a.hcl".to_owned(), text: "x = 1\n".to_owned() };
        assert_eq!(page.steps[0].action, file);
        assert_eq!((page.steps[1].section.as_str(), page.steps[1].line), ("First", 17));
        let Action::Command { terminal, text, expectation } = &page.steps[1].action else {
            panic!()
        };
        assert_eq!((terminal.as_str(), text.as_str()), ("Terminal 2", "echo x\n"));
        assert_ne!(*expectation, Expectation::default());
        let Action::Process { text, name, .. } = &page.steps[2].action else { panic!() };
        assert_eq!((text.as_str(), name.as_str()), ("sleep 9", "nap"));
    }

    #[test]
    fn rejects_malformed_page_with_line_number() {
        for (text, line, reason) in [
            ("**Terminal 1**\n```sh\n", "line 2", "never closed"),
            ("x\n```sh\ntrue\n```\n", "line 2", "missing terminal label"),
            ("**Terminal 1**\n\nThen:\n```sh\ntrue\n```\n", "line 4", "missing terminal label"),
            ("**Terminal 1**\n## New\n```sh\ntrue\n```\n", "line 3", "missing terminal label"),
            ("**Terminal 1**\n```hcl\n```\n", "line 2", "missing file name"),
            ("**Terminal 1**\n```sh\nsleep 9 &\n```\n", "line 2", "COMMAND > NAME.log"),
            ("<!-- expect contains x -->\n", "line 1", "follow a command"),
            ("```text\nx\n```\n", "line 1", "follow a command"),
            ("```sh names\n```\n", "line 1", "`sh names`"),
            ("**Terminal 1**\n```sh\nls\n```\n<!-- expect\nfrobs x\n-->\n", "line 5", "frobs"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.starts_with(line) && error.contains(reason), "{text:?}: {error}");
        }
    }
}
