//! Runs the `credential_process` of an AWS profile. Errors omit the command and its output, because
//! both can contain credentials.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use serde_json::Value;
use tokio::io::AsyncReadExt;
use tokio::process::Command;

use super::signature::Credentials;
use crate::environment::Environment;

const TIMEOUT: Duration = Duration::from_secs(60);
const MAX_OUTPUT_BYTES: u64 = 64 << 10;

pub(super) async fn run(command: &str, environment: &Environment) -> Result<Credentials, String> {
    let output = tokio::time::timeout(TIMEOUT, read_output(command, environment)).await;
    parse(&output.map_err(|_| format!("timed out after {}s", TIMEOUT.as_secs()))??)
}

async fn read_output(command: &str, environment: &Environment) -> Result<Vec<u8>, String> {
    let failed = |error: std::io::Error| error.to_string();
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", command]).env_clear().envs(&environment.variables);
    if environment.directory != Path::new("") {
        shell.current_dir(&environment.directory);
    }
    shell.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = shell.kill_on_drop(true).spawn().map_err(failed)?;
    let mut output = Vec::new();
    if let Some(stdout) = child.stdout.take() {
        stdout.take(MAX_OUTPUT_BYTES + 1).read_to_end(&mut output).await.map_err(failed)?;
    }
    if output.len() as u64 > MAX_OUTPUT_BYTES {
        return Err("its output is larger than 64 KiB".to_owned());
    }
    let status = child.wait().await.map_err(failed)?;
    if status.success() { Ok(output) } else { Err(status.to_string()) }
}

fn parse(output: &[u8]) -> Result<Credentials, String> {
    let json: Value = serde_json::from_slice(output).unwrap_or_default();
    let field = |name: &str| json[name].as_str().filter(|text| !text.is_empty()).map(str::to_owned);
    match (field("AccessKeyId"), field("SecretAccessKey")) {
        (Some(key_id), Some(secret)) if json["Version"] == 1 => {
            let session_token = field("SessionToken").unwrap_or_default();
            Ok(Credentials { key_id, secret, session_token })
        }
        _ => Err("it must print JSON with Version 1, AccessKeyId and SecretAccessKey".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn other_output_is_an_error(output: Vec<u8>) {
            prop_assert!(super::parse(&output).is_err());
        }
    }
}
