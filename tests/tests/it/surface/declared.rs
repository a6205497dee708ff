//! Collects a build's public interface: commands and flags from its help, settings from its
//! generated reference, and routes from its route table.

use std::path::Path;

use product_tests::agent;

use super::facts::Surface;

/// Adds the flags and subcommands of the command at `path`, recursively.
pub(super) fn collect_commands(binary: &Path, path: &[&str], surface: &mut Surface) {
    let output = agent::consul_command(binary).args(path).arg("-h").output().unwrap();
    let help = [output.stdout, output.stderr].concat();
    let help = String::from_utf8_lossy(&help);
    let subject = [&["help", "consul"], path].concat().join(" ");
    // The HTTP API flags share their lines.
    let rows = help.lines().filter(|line| line.starts_with("  -"));
    let flags = rows.flat_map(|row| row.split_whitespace().take_while(|it| it.starts_with('-')));
    surface.add(&subject, flags.filter_map(|flag| flag.split('=').next()).map(str::to_owned));

    let is_heading = |line: &str| line == "Subcommands:" || line == "Available commands are:";
    let rows = help.lines().skip_while(|line| !is_heading(line)).skip(1);
    let names = rows.filter_map(|row| row.strip_prefix("    ")?.split(' ').next());
    for name in names.filter(|name| !name.is_empty()) {
        surface.add(&subject, [name.to_owned()]);
        collect_commands(binary, &[path, &[name]].concat(), surface);
    }
}

/// Adds the settings listed in `docs/reference/configuration.md` to `surface`. A test in the
/// `config` crate keeps that page in sync with the supported configuration keys.
pub(super) fn collect_settings(page: &Path, surface: &mut Surface) {
    let page = std::fs::read_to_string(page).unwrap();
    for row in page.lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<_> = row.split('|').map(|cell| cell.trim().trim_matches('`')).collect();
        let ["", key, _, _, flag, reload, support, ..] = cells[..] else { continue };
        // A setting documented as a no-op counts as effective. The reference pages of earlier
        // releases use the term "idle" for such settings.
        let is_effective =
            support == "yes" || support.starts_with("no-op") || support.starts_with("idle");
        let facts = [
            ("accepted", !support.starts_with("refused")),
            ("effective", is_effective),
            ("reloadable", is_effective && !reload.is_empty()),
            (flag, !flag.is_empty()),
        ];
        let facts = facts.into_iter().filter(|(_, applies)| *applies);
        surface.add(&format!("setting {key}"), facts.map(|(fact, _)| fact.to_owned()));
    }
}

/// Extracts the HTTP paths from the route table's source file. The caller gets the allowed methods
/// of each path from a running agent.
pub(super) fn read_routes(table: &Path) -> Vec<String> {
    let table = std::fs::read_to_string(table).unwrap();
    let literals = table.split('"').skip(1).step_by(2);
    literals.filter(|path| path.starts_with('/')).map(str::to_owned).collect()
}
