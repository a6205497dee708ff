//! Fuzzes agent configuration files (`config`), from text to typed configuration.

use config::{
    AgentArgs, AgentConfig, Environment, Format, Source, SourceProblem, SourceText, assemble,
};

use crate::law;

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

/// Checks that parse errors are one line each, with a position, and that building the configuration
/// is deterministic.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Some(text) = law::text(data) else { return };
    for (name, format) in [("f.hcl", Format::Hcl), ("f.json", Format::Json)] {
        match Source::parse(name, text, format) {
            Ok(_) => build(SourceText { name, text, format }, data),
            Err(error) => match error.problem {
                SourceProblem::Syntax(error) => {
                    law::one_line(&error.to_string(), data);
                    assert!(error.line >= 1 && error.column >= 1, "{error}");
                }
                SourceProblem::Keys(problems) => {
                    problems.iter().for_each(|problem| law::one_line(&problem.to_string(), data));
                }
            },
        }
    }
}

fn build(source: SourceText<'_>, data: &[u8]) {
    let machine = Environment::example();
    for dev in [true, false] {
        let args = AgentArgs { dev, ..AgentArgs::default() };
        let built = || {
            let (settings, _) = assemble(&args, &[source]).expect("the file parsed before");
            AgentConfig::build(settings, &machine).map_err(|error| error.to_string())
        };
        match (built(), built()) {
            (Ok((config, warnings)), Ok((again, _))) => {
                assert_eq!(config, again);
                assert!(config::needs_restart(&config, &again).is_empty());
                let lengths = warnings.iter().map(|warning| warning.to_string().len());
                law::assert_bounded("warnings", lengths.sum(), data);
            }
            (Err(error), Err(again)) => {
                assert_eq!(error, again);
                // The error may quote the input verbatim, including line breaks.
                law::assert_bounded("an error", error.len(), data);
            }
            _ => panic!("the same file was both accepted and rejected"),
        }
    }
}
