//! Fuzzes agent configuration files (`config`), from text to typed configuration.

use config::{
    AgentArgs, AgentConfig, Environment, Format, Source, SourceProblem, SourceText, assemble,
};

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "data_dir = \"/d\"\n",
    "server = true\n",
    "bootstrap = true\n",
    "ports {",
    "http = 8500",
    "grpc_tls = -1",
    "addresses {",
    "bind_addr = \"127.0.0.1\"\n",
    "client_addr = \"0.0.0.0 ::1\"\n",
    "recursors = [\"8.8.8.8\"]\n",
    "dns_config {",
    "service_ttl { \"*\" = \"1s\" }",
    "tls { defaults {",
    "ca_file = \"/ca\"",
    "peering { enabled = true }",
    "connect { enabled = true }",
    "service { name = \"web\" port = 80 }\n",
    "services = [",
    "check { ttl = \"1s\" }",
    "config_entries { bootstrap = [",
    "node_name = \"n\"\n",
    "node_meta { a = \"b\" }\n",
    "log_level = \"debug\"\n",
    "acl { enabled = true }\n",
    "telemetry {",
    "limits {",
    "performance { raft_multiplier = 1 }\n",
    "datacenter = \"dc1\"\n",
    "partition = \"a\"\n",
    "domain = \"consul.\"\n",
    "http_config { response_headers { a = \"b\" } }\n",
    "{{ GetPrivateIP }}",
    "unix:///tmp/x",
    "encrypt = \"",
];

/// Checks that each parse error is a single line with a source position, and that building the
/// configuration is deterministic.
///
/// # Panics
///
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Some(text) = invariant::as_utf8(data) else { return };
    for (name, format) in [("f.hcl", Format::Hcl), ("f.json", Format::Json)] {
        match Source::parse(name, text, format) {
            Ok(_) => check_build(SourceText { name, text, format }, data),
            Err(error) => match error.problem {
                SourceProblem::Syntax(error) => {
                    invariant::assert_one_line(&error.to_string(), data);
                    assert!(error.line >= 1 && error.column >= 1, "{error}");
                }
                SourceProblem::Keys(problems) => {
                    problems
                        .iter()
                        .for_each(|problem| invariant::assert_one_line(&problem.to_string(), data));
                }
            },
        }
    }
}

fn check_build(source: SourceText<'_>, data: &[u8]) {
    let environment = Environment::example();
    for dev in [true, false] {
        let args = AgentArgs { dev, ..AgentArgs::default() };
        let build_config = || {
            let (settings, _) =
                assemble(&args, &[source]).expect("a file that parsed once parses again");
            AgentConfig::build(settings, &environment).map_err(|error| error.to_string())
        };
        match (build_config(), build_config()) {
            (Ok((config, warnings)), Ok((reparsed, _))) => {
                assert_eq!(config, reparsed);
                assert!(config::needs_restart(&config, &reparsed).is_empty());
                let lengths = warnings.iter().map(|warning| warning.to_string().len());
                invariant::assert_bounded("warnings", lengths.sum(), data);
            }
            (Err(error), Err(reparsed)) => {
                assert_eq!(error, reparsed);
                // The error may quote the input verbatim, including line breaks.
                invariant::assert_bounded("an error", error.len(), data);
            }
            _ => panic!("the same file was both accepted and rejected"),
        }
    }
}
