//! `docs/reference/compatibility.md` is what the tables of endpoints, commands and settings say,
//! beside the lists of the official build.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use config::Support;

const ENDPOINTS: &str = include_str!("data/endpoints.txt");
const COMMANDS: &str = include_str!("data/commands.txt");
/// What is not here, and why: `NAME: REASON`.
const ABSENT: &str = include_str!("data/absent.txt");

const INTRODUCTION: &str = "\
# Compatibility with the official 1.22

<!-- Written by `cargo test -p consul --test compatibility -- --ignored`. -->

What the official build of the community edition has, and whether it is here. **Alike** means the same answers but for what
[the list of differences](differences.md) has, each with its reason and its test; **differs** means that the page has rows that name it.
";

const NEWER_FIELDS: &str = "
## Newer fields of the Go client

Version 1.34.5 of `github.com/hashicorp/consul/api` has fields that Consul 1.22 added late or lacks. Service `Ports`, token `Name`, `TokenNameFormat`,
`OIDCClientUsePKCE` and `OIDCClientAssertion` are supported. These are ignored while unset, and otherwise rejected with \"not supported\":

| object | fields |
| --- | --- |
| service | `AI`, `Proxy.LocalServicePorts`, `Upstreams.DestinationPort` |
| `service-defaults` | `MaxRequestHeadersKB`, `Limits.PassiveHealthCheck`; of `PassiveHealthCheck`: `Consecutive5xx`, `ConsecutiveGatewayFailure`, `EnforcingConsecutiveGatewayFailure` |
| `api-gateway` | `TLS`, `Defaults`, `ExtAuthz`, `Listeners.MaxRequestHeadersKB`, `Listeners.TLS.SDS` |
| `http-route` | `Filters.ExtProc`, `Filters.ExtAuthz`, `Invert` of a header match |
| `http-route`, `tcp-route` | `Services.TLS`, `Services.Limits` |
| other config entries | the kind `rate-limit`, the extension `builtin/ext-proc` |
";

fn docs(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference").join(name)
}

#[test]
fn the_page_is_up_to_date() {
    let written = fs::read_to_string(docs("compatibility.md")).unwrap_or_default();
    assert!(
        written == page(),
        "write it again: cargo test -p consul --test compatibility -- --ignored"
    );
}

#[test]
#[ignore = "writes the page"]
fn write() {
    fs::write(docs("compatibility.md"), page()).unwrap();
}

#[test]
fn only_what_is_absent_has_a_reason_to_be() {
    let here: BTreeSet<&str> =
        http_api::endpoints().map(|(path, _)| path).chain(cli::commands()).collect();
    let official: BTreeSet<&str> =
        lines(ENDPOINTS).filter_map(|line| line.split(' ').next()).chain(lines(COMMANDS)).collect();
    for name in absent().keys() {
        assert!(official.contains(name), "`{name}` of absent.txt is nothing official");
        assert!(!here.contains(name), "`{name}` is here: take it out of absent.txt");
    }
}

fn page() -> String {
    let differences = fs::read_to_string(docs("differences.md")).unwrap();
    let differs = |name: &str| subjects(&differences).any(|subject| mentions(subject, name));
    let mut page = INTRODUCTION.to_owned();

    let here: BTreeMap<_, _> = http_api::endpoints().collect();
    page.push_str("\n## HTTP API\n\n| endpoint | methods | here |\n| --- | --- | --- |\n");
    for line in lines(ENDPOINTS) {
        let (path, methods) = line.split_once(' ').unwrap();
        let official: Vec<_> = methods.split(',').collect();
        let verdict = here.get(path).map(|ours| {
            let lacking: Vec<_> = official.iter().filter(|one| !ours.contains(one)).collect();
            let more: Vec<_> = ours.iter().filter(|one| !official.contains(one)).collect();
            assert!(lacking.is_empty(), "{path} does not take {lacking:?}");
            (differs(path), more.iter().map(|method| (**method).to_owned()).collect())
        });
        let methods = official.join(", ");
        writeln!(page, "| `{path}` | {methods} | {} |", verdict_on(path, verdict)).unwrap();
    }
    let official: BTreeSet<_> = lines(ENDPOINTS).filter_map(|l| l.split(' ').next()).collect();
    let only_here = here.keys().filter(|path| !official.contains(*path) && **path != "/");
    writeln!(page, "\nOnly here: {}.", quoted(only_here)).unwrap();

    let here: BTreeSet<_> = cli::commands().into_iter().collect();
    page.push_str("\n## Commands\n\n| command | here |\n| --- | --- |\n");
    for command in lines(COMMANDS) {
        let verdict =
            here.contains(command).then(|| (differs(&format!("consul {command}")), Vec::new()));
        writeln!(page, "| `{command}` | {} |", verdict_on(command, verdict)).unwrap();
    }
    let official: BTreeSet<_> = lines(COMMANDS).collect();
    let is_group = |path: &str| here.iter().any(|other| other.starts_with(&format!("{path} ")));
    let only_here = here.iter().filter(|path| !official.contains(*path) && !is_group(path));
    writeln!(page, "\nOnly here: {}.", quoted(only_here)).unwrap();

    settings(&mut page);
    page.push_str(NEWER_FIELDS);
    page
}

/// The settings that have no effect, or not the official one; the others are alike.
fn settings(page: &mut String) {
    let keys: Vec<_> = config::all().collect();
    let alike = keys.iter().filter(|key| matches!(key.support, Support::Now)).count();
    write!(
        page,
        "\n## Settings\n\nEvery official setting is known: see [configuration.md](configuration.md). {alike} have their effect. \
         These do not, or have none to have:\n\n| setting | here |\n| --- | --- |\n"
    )
    .unwrap();
    for key in keys {
        let verdict = match key.support {
            Support::Now | Support::Deprecated => continue,
            Support::Idle(why) => format!("idle: {why}"),
            Support::Later(what) => format!("accepted with a warning, comes with {what}"),
            Support::Refused(why) => format!("refused: {why}"),
            Support::Enterprise(_) => "accepted with the official warning (Enterprise)".to_owned(),
            Support::Ignored => "accepted with a warning, as officially".to_owned(),
        };
        writeln!(page, "| `{}` | {verdict} |", key.path).unwrap();
    }
}

/// What the table says: absent and why, or alike, different, more.
fn verdict_on(name: &str, here: Option<(bool, Vec<String>)>) -> String {
    let Some((differs, more)) = here else {
        let reason = absent().get(name).copied();
        return format!(
            "**absent**: {}",
            reason.unwrap_or_else(|| panic!("why is `{name}` absent? Say it in absent.txt"))
        );
    };
    let mut verdict = String::from(if differs { "differs" } else { "alike" });
    if !more.is_empty() {
        write!(verdict, ", also {}", more.join(", ")).unwrap();
    }
    verdict
}

fn absent() -> BTreeMap<&'static str, &'static str> {
    lines(ABSENT).map(|line| line.split_once(": ").unwrap()).collect()
}

/// The first cells of the first table of `docs/reference/differences.md`.
fn subjects(differences: &str) -> impl Iterator<Item = &str> {
    let first = differences.split("\n## Steps").next().unwrap_or_default();
    first.lines().filter_map(|line| line.strip_prefix("| ")?.split(" | ").next())
}

/// Whether the text names exactly this endpoint or command, in backquotes.
fn mentions(text: &str, name: &str) -> bool {
    text.split('`').skip(1).step_by(2).any(|code| {
        let code = code.trim_start_matches(|c: char| c.is_ascii_uppercase()).trim_start();
        code.strip_prefix(name).is_some_and(|rest| {
            rest.is_empty()
                || rest.starts_with([' ', '?'])
                || name.ends_with('/') && !rest.contains('/')
        })
    })
}

fn quoted<'a>(names: impl Iterator<Item = &'a &'a str>) -> String {
    names.map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ")
}

fn lines(text: &'static str) -> impl Iterator<Item = &'static str> {
    text.lines().filter(|line| !line.starts_with('#') && !line.is_empty())
}
