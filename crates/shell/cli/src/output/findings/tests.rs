//! Tests of the layout of findings, and that this CLI accepts the commands in them.

use model::FullName;
use troubleshoot::commands::{Command, PeeringVerb, Scope};
use troubleshoot::report::{Code, Finding};

use super::{WIDTH, format_findings};
use crate::registry;
use crate::subcommand::EntryKind;

#[test]
fn prints_cause_effect_evidence_and_one_remedy() {
    let findings = [
        Finding::new(Code::Source, "web is registered"),
        Finding::new(Code::PeeringDown, "east is down")
            .effect("all 84 calls failed")
            .evidence("First.")
            .evidence("Second.")
            .in_peer("east")
            .command(Command::Doctor),
        Finding::new(Code::SidecarDown, "api is down").on_host("api-1"),
    ];
    let expected = [
        "OK       web is registered",
        "BROKEN   east is down",
        "  Effect    all 84 calls failed",
        "  Evidence  First.",
        "            Second.",
        "  Fix       Run in peer east:",
        "                consul doctor",
        "BROKEN   api is down",
        "  Fix       On api-1 in this cluster: Start it.",
    ];
    assert_eq!(format_findings(&findings), expected.join("\n"));
}

#[test]
fn wraps_prose_but_no_command() {
    let prose = "see `consul peering doctor` ".repeat(20);
    let command = Command::ForceLeave { scope: Scope::NONE, node: &prose };
    let finding = Finding::new(Code::MemberFailed, "cause").evidence(&prose).command(command);
    let text = format_findings(&[finding]);
    let (fields, last) = text.rsplit_once('\n').unwrap();
    assert!(fields.lines().all(|line| line.trim_end().len() <= WIDTH), "{text}");
    assert_eq!(fields.matches("`consul peering doctor`").count(), 20, "{text}");
    assert_eq!(last.trim_start(), command.to_string());
}

#[test]
fn untrusted_text_cannot_forge_a_line() {
    let forged = "a\nOK       b\u{1b}[2J";
    let finding = serde_json::json!({
        "Summary": forged, "Effect": forged, "Evidence": [forged], "Remedy": forged,
        "Host": forged, "Actor": forged, "Commands": [forged],
    });
    let text = format_findings(&[serde_json::from_value(finding).unwrap()]);
    assert_eq!(text.lines().count(), 6, "{text}");
    assert!(!text.contains('\u{1b}'), "{text}");
}

/// Parses each `consul` command of a shell line, and returns their number.
fn parse(line: &str) -> Result<usize, String> {
    let split = |text: &str, separators: &str| -> Vec<String> {
        let mut is_quoted = false;
        let parts = text.split(|c: char| {
            is_quoted ^= c == '\'';
            !is_quoted && separators.contains(c)
        });
        parts.filter(|part| !part.is_empty()).map(str::to_owned).collect()
    };
    let mut count = 0;
    for command in split(line, "|&;()>") {
        let words: Vec<_> = split(&command, " ").iter().map(|it| it.replace('\'', "")).collect();
        let Some(start) = words.iter().position(|word| word == "consul") else { continue };
        let words = &words[start + 1..];
        let entry = registry::longest_match(words).ok_or("no such command")?;
        let EntryKind::Subcommand(action) = entry.kind else {
            return Err("no such subcommand".to_owned());
        };
        (action.parse)(words[entry.page.path.split(' ').count()..].to_vec())?;
        count += 1;
    }
    Ok(count)
}

/// Lists values of an enum, and does not compile unless they include every variant.
macro_rules! every_variant {
    ($kind:ident: $($variant:ident $(($value:expr))? $({ $($fields:tt)* })?,)*) => {{
        let all = vec![$($kind::$variant $(($value))? $({ $($fields)* })?),*];
        match all[0] {
            $($kind::$variant { .. })|* => all,
        }
    }};
}

#[test]
fn every_typed_command_parses() {
    // Without quoting, this name would add an unknown command.
    let name = "-a; consul b";
    let (scope, both) = (Scope::partition(name), Scope::new(name, name));
    let source = FullName { name, ..FullName::default() };
    let verbs = every_variant!(PeeringVerb:
        List, Doctor, Retry, Resume, Delete, SetTerms, GenerateToken, SaveToken, Establish,
        MaxInstances(1), MaxBytes(1), MaxBytesPerSecond(1), EndAt(model::Timestamp(0)),
    );
    let services = [name, name];
    let mut commands = every_variant!(Command:
        Doctor, Members, Monitor, Proxies, EndNodeMaintenance,
        Services(both), CriticalChecks(both),
        SaveExports(scope), WriteExports(scope), SetDnsToken(scope),
        Trace { source, destination: source, dns: true, node: name, port: "grpc" },
        TestPort { host: name, port: name },
        Peering { verb: PeeringVerb::MaxBytes(1), scope: Scope::NONE, name: "" },
        AddImport { scope, peer: name, service: name },
        ExportToPeer { scope: both, service: name, peer: name },
        ExportToPartition { scope: both, service: name, consumer: name },
        Allow { source, destination: source },
        ListConfig { scope, kind: name },
        ReadConfig { scope: both, kind: name, name },
        ConfigHistory { scope: both, kind: name, name },
        RollBackConfig { scope: both, kind: name, name },
        WriteConfig { scope: both, json: name, index: 1 },
        CreatePolicy { scope: both, name, rules: name },
        CreateToken { scope: both, services: &services, policy: name },
        DeleteToken { scope: both, accessor: name },
        SetAgentToken { scope, node: name, datacenter: name },
        EndServiceMaintenance { namespace: name, id: name },
        StartProxy { scope: both, id: name, gateway: "mesh", is_envoy: true },
        ForceLeave { scope, node: name },
        RemoveHost { scope, node: name, force: true },
        RevokeJoinToken { scope, id: name },
        ApproveServer { address: name },
    );
    commands.push(Command::StartProxy { scope: both, id: name, gateway: "mesh", is_envoy: false });
    for verb in verbs {
        let name = if verb == PeeringVerb::List { "" } else { name };
        commands.push(Command::Peering { verb, scope, name });
    }
    for command in commands {
        let count = match command {
            Command::TestPort { .. } => 0,
            Command::SetDnsToken(_)
            | Command::SetAgentToken { .. }
            | Command::CreatePolicy { .. } => 2,
            _ => 1,
        };
        assert_eq!(parse(&command.to_string()), Ok(count), "{command}");
    }
}

#[test]
fn every_command_in_the_table_parses() {
    for wrong in ["consul doctor -path /", "consul doctor web", "consul peering mend"] {
        assert!(parse(wrong).is_err(), "{wrong}");
    }
    for code in Code::SECTIONS.iter().flat_map(|(_, codes)| codes.iter()) {
        let text = format!("{} {}", code.meaning(), code.remedy()).replace("Proconsul", "");
        for (index, span) in text.split('`').enumerate().filter(|(_, it)| it.contains("consul ")) {
            assert_eq!(index % 2, 1, "{code} has a command without backticks");
            // Prose may name a last flag without its value.
            assert_eq!(
                parse(span).or_else(|_| parse(&format!("{span} 1"))),
                Ok(1),
                "{code}: {span}"
            );
        }
    }
}
