//! `audit`: audit log sinks.

use std::time::Duration;

use serde_json::Value;
use syntax::{
    decoder::{Fields, read_object},
    hcl::{as_list, as_object},
};

use super::logging::LogFile;
use crate::error::ConfigError;
use crate::read::is_enabled;
use crate::settings::Settings;
use crate::warning::Warning;

/// Default file mode: accessible only to the agent's user.
const DEFAULT_MODE: u32 = 0o600;

/// An audit log file, which receives one line per request and one per response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditSink {
    pub name: String,
    /// File path and rotation policy.
    pub file: LogFile,
}

/// An unvalidated `sink` block.
struct RawSink {
    kind: String,
    format: String,
    guarantee: String,
    path: String,
    mode: String,
    max_bytes: u64,
    max_age: Option<Duration>,
    max_files: i64,
}

/// Builds the configured audit sinks. Returns an empty list if auditing is disabled.
pub(super) fn build(
    settings: &Settings,
    warnings: &mut Vec<Warning>,
) -> Result<Vec<AuditSink>, ConfigError> {
    if !is_enabled(settings, "audit.enabled") {
        return Ok(Vec::new());
    }
    let raw = settings.get("audit.sink").map_or(&Value::Null, |setting| &setting.value);
    let mut sinks = Vec::new();
    for block in as_list(raw) {
        let named = as_object(block).unwrap_or_default().into_owned();
        for (name, value) in named {
            let file = parse_sink(&value)
                .map_err(|cause| ConfigError::AuditSink { name: name.clone(), cause })?;
            sinks.push(AuditSink { name, file });
        }
    }
    warnings.extend(sinks.is_empty().then_some(Warning::AuditWithoutSink));
    Ok(sinks)
}

fn parse_sink(value: &Value) -> Result<LogFile, String> {
    let Some(value) = as_object(value) else {
        return Err("a sink needs a name, as in sink \"NAME\" { path = \"…\" }".to_owned());
    };
    let value = Value::Object(value.into_owned());
    let mut problems = Vec::new();
    let raw = read_object("", &value, &mut problems, read_raw_sink);
    if !problems.is_empty() {
        let problems: Vec<String> = problems.iter().map(ToString::to_string).collect();
        return Err(problems.join("; "));
    }
    for (key, raw, supported) in [
        ("type", &raw.kind, "file"),
        ("format", &raw.format, "json"),
        ("delivery_guarantee", &raw.guarantee, "best-effort"),
    ] {
        if !raw.is_empty() && raw != supported {
            return Err(format!("{key} must be \"{supported}\""));
        }
    }
    if raw.path.is_empty() {
        return Err("path is required".to_owned());
    }
    // A unitless number would be read as nanoseconds and rotate the file on every line.
    if raw.max_age.is_some_and(|age| age < Duration::from_secs(1)) {
        return Err("rotate_duration must be at least one second, such as \"24h\"".to_owned());
    }
    let mode = match raw.mode.as_str() {
        "" => DEFAULT_MODE,
        octal => u32::from_str_radix(octal, 8)
            .ok()
            .filter(|mode| *mode <= 0o777)
            .ok_or("mode must be an octal number such as \"0600\"")?,
    };
    Ok(LogFile {
        path: raw.path.into(),
        max_age: raw.max_age.unwrap_or(Duration::MAX),
        max_bytes: Some(raw.max_bytes).filter(|bytes| *bytes > 0),
        // Zero keeps all rotated files; a negative number keeps none.
        max_files: (raw.max_files != 0).then(|| usize::try_from(raw.max_files).unwrap_or_default()),
        mode,
    })
}

fn read_raw_sink(fields: &mut Fields<'_, '_>) -> RawSink {
    let mut text = |name| fields.text(name).to_string();
    let kind = text("Type");
    let format = text("Format");
    let path = text("Path");
    let guarantee = text("DeliveryGuarantee");
    let mode = text("Mode");
    let age = fields.duration("RotateDuration").and_then(|age| age.to_std());
    RawSink {
        kind,
        format,
        guarantee,
        path,
        mode,
        max_bytes: fields.number("RotateBytes"),
        max_age: age.filter(|age| !age.is_zero()),
        max_files: fields.number("RotateMaxFiles"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent_config::AgentConfig;
    use crate::environment::Environment;
    use crate::flags::parse_args;
    use crate::merge::assemble;

    fn build_sinks(hcl: &str) -> Result<Vec<AuditSink>, String> {
        let args = parse_args(&["-dev", "-node", "n", "-hcl", hcl]).unwrap();
        let (settings, _) = assemble(&args, &[]).unwrap();
        let built = AgentConfig::build(settings, &Environment::default());
        built.map(|(config, _)| config.audit).map_err(|error| error.to_string())
    }

    #[test]
    fn parses_documented_example() {
        let found = build_sinks(
            r#"audit { enabled = true sink "My sink" {
                type = "file" format = "json" path = "/tmp/audit.json" delivery_guarantee = "best-effort"
                rotate_duration = "24h" rotate_max_files = 15 rotate_bytes = 25165824 mode = "644"
            } }"#,
        );
        let file = LogFile {
            path: "/tmp/audit.json".into(),
            max_age: Duration::from_secs(86_400),
            max_bytes: Some(25_165_824),
            max_files: Some(15),
            mode: 0o644,
        };
        assert_eq!(found, Ok(vec![AuditSink { name: "My sink".to_owned(), file }]));
        let json =
            r#"{"audit": {"enabled": true, "sink": {"a": {"path": "/a"}, "b": {"path": "/b"}}}}"#;
        let found = build_sinks(json).unwrap();
        assert_eq!((found.len(), &*found[1].name, found[1].file.mode), (2, "b", 0o600));
        assert_eq!(build_sinks("audit { enabled = false sink \"x\" {} }"), Ok(Vec::new()));
    }

    #[test]
    fn rejects_invalid_sinks() {
        let error_for = |sink: &str| {
            build_sinks(&format!("audit {{ enabled = true sink \"s\" {{ {sink} }} }}")).unwrap_err()
        };
        assert_eq!(error_for(""), "audit.sink \"s\": path is required");
        assert!(error_for("path = \"/a\" type = \"syslog\"").ends_with("type must be \"file\""));
        assert!(error_for("path = \"/a\" mode = \"rw\"").contains("mode must be an octal number"));
        assert!(error_for("pth = \"/a\"").contains("did you mean Path?"));
        assert!(error_for("path = \"/a\" rotate_duration = 24").contains("such as \"24h\""));
        let nameless = build_sinks("audit { enabled = true sink { path = \"/a\" } }").unwrap_err();
        assert!(nameless.contains("a sink needs a name"), "{nameless}");
    }
}
