//! Delivery of watch results to script and HTTP handlers.

use std::process::Stdio;

use checks::{HttpProbe, Program, TailBuffer};
use config::watch::{HttpHandler, Watch, WatchHandler};
use failures::Failure;
use model::{CheckStatus, Secret, Str};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Maximum handler output retained, in bytes.
const MAX_OUTPUT_BYTES: usize = 4 * 1024;

/// Invokes the handler and waits for it. Failures are logged and do not stop the watch.
pub(super) async fn invoke(watch: &Watch, id: &str, index: u64, update: &Value) {
    let mut text = update.to_string();
    text.push('\n');
    match &watch.handler {
        WatchHandler::Shell(line) => {
            let shell = std::env::var("SHELL").ok().filter(|shell| !shell.is_empty());
            let shell = shell.unwrap_or_else(|| "/bin/sh".to_owned());
            let args = [shell.as_str(), "-c", line.expose()].map(Str::from);
            invoke_program(watch, id, &args, index, text).await;
        }
        WatchHandler::Program(args) => {
            let args: Vec<Str> = args.expose().iter().map(|arg| arg.as_str().into()).collect();
            invoke_program(watch, id, &args, index, text).await;
        }
        WatchHandler::Http(http_handler) => invoke_http(watch, id, http_handler, index, text).await,
    }
}

/// Runs a script handler. Only the program is logged, because its arguments may contain secrets.
async fn invoke_program(watch: &Watch, id: &str, args: &[Str], index: u64, text: String) {
    let kind = &*watch.kind;
    let handler = args.first().map_or("", |program| &**program);
    match run_program(args, index, text).await {
        Ok((failure, output)) => {
            if let Some(error) = failure {
                failures::raise!(
                    error,
                    Failure::WatchHandler,
                    id,
                    watch = kind,
                    handler,
                    error,
                    "Failed to run watch handler"
                );
            } else {
                Failure::WatchHandler.clear(id);
            }
            tracing::debug!(watch = kind, handler, output, "watch handler output");
        }
        Err(error) => {
            failures::raise!(
                error,
                Failure::WatchHandler,
                id,
                watch = kind,
                handler,
                error,
                "Failed to run watch handler"
            );
        }
    }
}

/// Runs a program to completion and returns its failure, if any, and the tail of its output.
async fn run_program(
    args: &[Str],
    index: u64,
    text: String,
) -> Result<(Option<String>, String), String> {
    let program = Program::start_with(args, |command| {
        command.stdin(Stdio::piped()).env("CONSUL_INDEX", index.to_string());
    })?;
    let Program { mut child, mut output, mut group } = program;
    let stdin = child.stdin.take();
    let write = async {
        if let Some(mut stdin) = stdin {
            // The program is not required to read its input.
            let _ = stdin.write_all(text.as_bytes()).await;
        }
    };
    let mut tail = TailBuffer::new(MAX_OUTPUT_BYTES);
    let read = async {
        let mut buffer = [0; 4096];
        while let Ok(count @ 1..) = output.read(&mut buffer).await {
            tail.push(&buffer[..count]);
        }
    };
    tokio::join!(write, read);
    let status = child.wait().await.map_err(|error| error.to_string())?;
    group.disarm();
    let failure = (!status.success()).then(|| match status.code() {
        Some(code) => format!("exit status {code}"),
        None => status.to_string(),
    });
    Ok((failure, tail.text_with_notice()))
}

async fn invoke_http(
    watch: &Watch,
    id: &str,
    http_handler: &HttpHandler,
    index: u64,
    text: String,
) {
    let mut header = http_handler.header.expose().clone();
    for (name, value) in [
        ("Content-Type", "application/json".to_owned()),
        ("User-Agent", "Consul".to_owned()),
        ("X-Consul-Index", index.to_string()),
    ] {
        if !header.keys().any(|given| given.eq_ignore_ascii_case(name)) {
            header.insert(name.to_owned(), vec![value]);
        }
    }
    let http_handler = HttpHandler { header: Secret::new(header), ..http_handler.clone() };
    let outcome = HttpProbe::for_watch_handler(&http_handler, text, MAX_OUTPUT_BYTES)
        .run(http_handler.timeout)
        .await;
    let kind = &*watch.kind;
    let output = &*outcome.output;
    if outcome.status == CheckStatus::Passing {
        Failure::WatchHandler.clear(id);
        tracing::trace!(watch = kind, output, "http watch handler output");
    } else {
        failures::raise!(
            error,
            Failure::WatchHandler,
            id,
            watch = kind,
            error = output.split(" Output: ").next(),
            output,
            "http watch handler failed with output"
        );
    }
}
