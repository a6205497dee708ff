//! `/debug/pprof/`: profiles of the agent, with the names and formats that `go tool pprof` and
//! `consul debug` expect.

mod trace;

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use agent::{Agent, AgentAction};
use http::{Method, StatusCode};
use profiles::{Frame, Profile, ProfileError, StackFormat};
use tokio::runtime::Handle;

use crate::{
    call::Call,
    error::HttpError,
    response::reply::{PROFILE_CONTENT_TYPE, Reply},
    shape::debug_config::redact_secrets,
};

pub(crate) use trace::trace_request;

use super::endpoint_path;

/// Maximum duration of a profile.
const MAX_DURATION: Duration = Duration::from_secs(3600);
/// Default duration of a CPU profile.
const DEFAULT_CPU_DURATION: Duration = Duration::from_secs(30);
const DEFAULT_TRACE_DURATION: Duration = Duration::from_secs(1);

const INDEX_HTML: &str = r#"<!DOCTYPE html>
<html lang="en"><head><meta charset="utf-8"><title>/debug/pprof/</title></head><body>
<h1>Profiles of this agent</h1>
<p>Use with <code>go tool pprof URL</code>. Profiles marked * are text with <code>?debug=1</code>.</p>
<dl>
<dt><a href="profile?seconds=30">profile</a></dt><dd>CPU profile over <code>?seconds=</code>.</dd>
<dt><a href="goroutine?debug=1">goroutine</a> *</dt><dd>Thread stacks and task counts. Alias: <code>threadcreate</code>.</dd>
<dt><a href="heap?debug=1">heap</a> *</dt><dd>OS-level memory usage and store row counts. Alias: <code>allocs</code>.</dd>
<dt><a href="trace?seconds=5">trace</a></dt><dd>Threads, requests and the log for <code>?seconds=</code>; open it at ui.perfetto.dev.</dd>
<dt><a href="cmdline">cmdline</a></dt><dd>The command line, without secrets.</dd>
<dt><a href="symbol">symbol</a></dt><dd>Function names for posted addresses.</dd>
<dt>block, mutex</dt><dd>Empty, as in Consul.</dd>
</dl></body></html>
"#;

/// `GET /debug/pprof/…`. Requires `operator:read`, or `enable_debug` if ACLs are disabled. As in
/// Consul, a rejected request gets an empty body.
pub(super) async fn profile(call: Call) -> Result<Reply, HttpError> {
    let agent = call.api.agent();
    if !agent.config().enable_debug && !agent.cluster().acls_enabled() {
        return Ok(Reply::from_status(StatusCode::NOT_FOUND));
    }
    if call.authorize(AgentAction::ReadOperator).is_err() {
        return Ok(Reply::from_status(StatusCode::FORBIDDEN));
    }
    let as_text = !matches!(call.params.get("debug"), "" | "0");
    match call.path_suffix.as_str() {
        "" => Ok(Reply::from_content("text/html; charset=utf-8", INDEX_HTML)),
        "cmdline" => Ok(Reply::text(command_line())),
        "profile" => {
            let duration = parse_seconds(&call, DEFAULT_CPU_DURATION)?;
            Ok(attachment_reply(
                "profile",
                await_profile(&call, profiles::capture_cpu_profile(duration)).await?,
            ))
        }
        name @ ("goroutine" | "threadcreate") => {
            let form = if as_text { StackFormat::Text } else { StackFormat::Pprof };
            let tasks = task_stacks(agent);
            let stacks = await_profile(&call, profiles::capture_stacks(&tasks, form)).await?;
            Ok(if as_text { Reply::text(stacks) } else { attachment_reply(name, stacks) })
        }
        name @ ("heap" | "allocs") => heap_profile(agent, name, as_text),
        name @ ("block" | "mutex") => {
            let empty = Profile::new(&[("delay", "nanoseconds"), ("contentions", "count")]);
            Ok(attachment_reply(name, empty.encode().map_err(profile_encoding_error)?))
        }
        "symbol" => resolve_symbols(&call).await,
        "trace" => Ok(trace::stream(&call, parse_seconds(&call, DEFAULT_TRACE_DURATION)?)),
        _ => Err(HttpError::not_found(
            "Unknown profile; see /debug/pprof/ for the available profiles\n",
        )),
    }
}

/// Waits for a profile to complete. Fails with 503 if the agent stops first, so that profiling does
/// not delay shutdown.
async fn await_profile(
    call: &Call,
    profile: impl Future<Output = Result<Vec<u8>, ProfileError>>,
) -> Result<Vec<u8>, HttpError> {
    match call.api.agent().stopping().run_until_cancelled(profile).await {
        Some(profile) => Ok(profile?),
        None => Err(HttpError::shutting_down()),
    }
}

/// Returns the process's arguments, NUL-separated, with secrets redacted.
fn command_line() -> String {
    let args = std::env::args_os().map(|arg| arg.to_string_lossy().into_owned());
    let redacted = config::redact_args(args).into_iter().map(|arg| {
        let redacted = redact_secrets(arg.into());
        redacted.as_str().unwrap_or_default().to_owned()
    });
    redacted.collect::<Vec<_>>().join("\0")
}

/// Parses `?seconds=`, using the default if it is absent or 0.
fn parse_seconds(call: &Call, default: Duration) -> Result<Duration, HttpError> {
    let text = call.params.get("seconds");
    let invalid = || {
        let max = MAX_DURATION.as_secs();
        HttpError::bad_request(format!("invalid ?seconds={text}: expected a number up to {max}"))
    };
    if text.is_empty() {
        return Ok(default);
    }
    let duration =
        text.parse().ok().and_then(|duration| Duration::try_from_secs_f64(duration).ok());
    let duration = duration.filter(|duration| *duration <= MAX_DURATION).ok_or_else(invalid)?;
    Ok(if duration.is_zero() { default } else { duration })
}

/// Returns a profile as a file download.
fn attachment_reply(name: &str, profile: Vec<u8>) -> Reply {
    let name = format!("attachment; filename=\"{name}\"");
    Reply::from_content(PROFILE_CONTENT_TYPE, profile).with_header("content-disposition", &name)
}

fn profile_encoding_error(error: std::io::Error) -> HttpError {
    HttpError::internal(format!("failed to encode the profile: {error}"))
}

impl From<ProfileError> for HttpError {
    fn from(error: ProfileError) -> Self {
        Self::internal(error.to_string())
    }
}

/// Summarizes the Tokio tasks in the folded stack format. Each HTTP connection has one task, so
/// these tasks are grouped by their last request. All other tasks are counted together.
fn task_stacks(agent: &Agent) -> String {
    let usages = agent.connections().all_last_requests();
    let all = Handle::current().metrics().num_alive_tasks();
    let others = all.saturating_sub(usages.len());
    let mut counts = BTreeMap::<String, usize>::new();
    for connection in &usages {
        let mut request = match &*connection.method {
            "" => "no request yet".to_owned(),
            method => format!("{method} {}", endpoint_path(&connection.path)),
        };
        if !connection.user_agent.is_empty() {
            request.push(';');
            // Semicolons and newlines are separators in the folded stack format, so replace them in
            // the user agent.
            request.push_str(&connection.user_agent.replace([';', '\n'], ","));
        }
        *counts.entry(request).or_default() += 1;
    }
    let connections =
        counts.iter().map(|(request, count)| format!("tasks;HTTP connections;{request} {count}\n"));
    connections.chain([format!("tasks;others {others}\n")]).collect()
}

/// Returns the heap profile: resident memory by category, and the store's row counts.
fn heap_profile(agent: &Agent, name: &str, as_text: bool) -> Result<Reply, HttpError> {
    let resident =
        profiles::resident_memory().map_err(|error| HttpError::internal(error.to_string()))?;
    let usage = agent.cluster().usage().unwrap_or_default();
    let config_entries = usage.config_entries.values().sum();
    let rows = [
        ("nodes", usage.nodes),
        ("service instances", usage.service_instances),
        ("keys", usage.kv_entries),
        ("configuration entries", config_entries),
        ("peerings", usage.peerings),
    ];
    if as_text {
        let resident = resident.iter().map(|(stack, bytes)| {
            let names: Vec<_> = stack.iter().rev().map(|frame| frame.name.as_str()).collect();
            format!("{bytes:>12} bytes  {}\n", names.join(": "))
        });
        let rows = rows.iter().map(|(table, count)| format!("{count:>12} rows   store: {table}\n"));
        return Ok(Reply::text(resident.chain(rows).collect::<String>()));
    }
    let profile = Profile::new(&[("inuse_space", "bytes"), ("inuse_objects", "count")]);
    let mut profile = profile.with_timing(SystemTime::now(), Duration::ZERO, None);
    let number = |count: u64| i64::try_from(count).unwrap_or(i64::MAX);
    for (stack, bytes) in resident {
        profile.add_sample(&stack, vec![number(bytes), 0], None);
    }
    for (table, count) in rows {
        profile.add_sample(
            &[table, "rows of the store"].map(Frame::synthetic),
            vec![0, number(count as u64)],
            None,
        );
    }
    profile
        .add_comment("OS-level memory usage, not allocations by function; objects are store rows.");
    Ok(attachment_reply(name, profile.encode().map_err(profile_encoding_error)?))
}

/// Resolves the addresses in a `POST` body to symbol names. pprof sends a `GET` only to check that
/// symbol lookup is supported.
async fn resolve_symbols(call: &Call) -> Result<Reply, HttpError> {
    let mut body = b"num_symbols: 1\n".to_vec();
    if call.method == Method::POST {
        let addresses = String::from_utf8_lossy(call.body_bytes()?).into_owned();
        body.extend(await_profile(call, profiles::symbolize(&addresses)).await?);
    }
    Ok(Reply::text(body))
}
