//! `/debug/pprof/`: profiles of the agent, with the names and formats that `go tool pprof` and
//! `consul debug` expect.

mod trace;

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use agent::{Act, Agent};
use http::{Method, StatusCode};
use profiles::{Form, Frame, Profile, ProfileError};
use tokio::runtime::Handle;

use crate::{
    call::Call,
    error::Failure,
    response::reply::{PROFILE, Reply},
    shape::debug_config::without_secrets,
};

pub(crate) use trace::trace_request;

use super::endpoint_of;

/// Maximum duration of a profile.
const LONGEST: Duration = Duration::from_secs(3600);
/// Default durations of a CPU profile and of a trace.
const CPU_SPAN: Duration = Duration::from_secs(30);
const TRACE_SPAN: Duration = Duration::from_secs(1);

const INDEX: &str = r#"<!DOCTYPE html>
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

/// `GET /debug/pprof/…`. Requires `enable_debug` if ACLs are disabled. Rejections have no body, as
/// in Consul.
pub(super) async fn profile(call: Call) -> Result<Reply, Failure> {
    let agent = call.api.agent();
    if !agent.config().enable_debug && !agent.cluster().has_access_control() {
        return Ok(Reply::bare(StatusCode::NOT_FOUND));
    }
    if call.permit(Act::ObserveMachine).is_err() {
        return Ok(Reply::bare(StatusCode::FORBIDDEN));
    }
    let as_text = !matches!(call.params.get("debug"), "" | "0");
    match call.rest.as_str() {
        "" => Ok(Reply::of_type("text/html; charset=utf-8", INDEX)),
        "cmdline" => Ok(Reply::text(command_line())),
        "profile" => {
            let span = seconds(&call, CPU_SPAN)?;
            Ok(packed("profile", unless_stopping(&call, profiles::cpu_time(span)).await?))
        }
        name @ ("goroutine" | "threadcreate") => {
            let form = if as_text { Form::Text } else { Form::Packed };
            let tasks = tasks(agent);
            let stacks = unless_stopping(&call, profiles::stacks(&tasks, form)).await?;
            Ok(if as_text { Reply::text(stacks) } else { packed(name, stacks) })
        }
        name @ ("heap" | "allocs") => memory(agent, name, as_text),
        name @ ("block" | "mutex") => {
            let empty = Profile::new(&[("delay", "nanoseconds"), ("contentions", "count")]);
            Ok(packed(name, empty.packed().map_err(unprintable)?))
        }
        "symbol" => symbols(&call).await,
        "trace" => Ok(trace::follow(&call, seconds(&call, TRACE_SPAN)?)),
        _ => Err(Failure::not_found("Unknown profile; see /debug/pprof/ for the available profiles\n")),
    }
}

/// Awaits a profile, but aborts on shutdown so as not to delay it.
async fn unless_stopping(
    call: &Call,
    profile: impl Future<Output = Result<Vec<u8>, ProfileError>>,
) -> Result<Vec<u8>, Failure> {
    match call.api.agent().stopping().run_until_cancelled(profile).await {
        Some(profile) => Ok(profile?),
        None => Err(Failure::shutting_down()),
    }
}

/// Returns the process's arguments, NUL-separated, with secrets redacted.
fn command_line() -> String {
    let words = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
    let shown = config::shown_words(words).into_iter().map(|word| {
        let shown = without_secrets(word.into());
        shown.as_str().unwrap_or_default().to_owned()
    });
    shown.collect::<Vec<_>>().join("\0")
}

/// Parses `?seconds=`, using the default if it is absent or 0.
fn seconds(call: &Call, absent: Duration) -> Result<Duration, Failure> {
    let typed = call.params.get("seconds");
    let wrong = || {
        let most = LONGEST.as_secs();
        Failure::bad_request(format!("invalid ?seconds={typed}: expected a number up to {most}"))
    };
    if typed.is_empty() {
        return Ok(absent);
    }
    let span = typed.parse().ok().and_then(|span| Duration::try_from_secs_f64(span).ok());
    let span = span.filter(|span| *span <= LONGEST).ok_or_else(wrong)?;
    Ok(if span.is_zero() { absent } else { span })
}

/// Returns a profile as a file download.
fn packed(name: &str, profile: Vec<u8>) -> Reply {
    let name = format!("attachment; filename=\"{name}\"");
    Reply::of_type(PROFILE, profile).with_header("content-disposition", &name)
}

fn unprintable(error: std::io::Error) -> Failure {
    Failure::internal(format!("the profile cannot be written: {error}"))
}

impl From<ProfileError> for Failure {
    fn from(error: ProfileError) -> Self {
        Self::internal(error.to_string())
    }
}

/// Summarizes the Tokio tasks as folded stacks. Only HTTP connections, which have one task each,
/// can be attributed.
fn tasks(agent: &Agent) -> String {
    let uses = agent.connections().all_uses();
    let all = Handle::current().metrics().num_alive_tasks();
    let others = all.saturating_sub(uses.len());
    let mut counts = BTreeMap::<String, usize>::new();
    for used in &uses {
        let mut request = match &*used.method {
            "" => "no request yet".to_owned(),
            method => format!("{method} {}", endpoint_of(&used.path)),
        };
        if !used.program.is_empty() {
            request.push(';');
            // Replace the separators of the folded stack format.
            request.push_str(&used.program.replace([';', '\n'], ","));
        }
        *counts.entry(request).or_default() += 1;
    }
    let connections =
        counts.iter().map(|(request, count)| format!("tasks;HTTP connections;{request} {count}\n"));
    connections.chain([format!("tasks;others {others}\n")]).collect()
}

/// Returns the heap profile: resident memory by category, and the store's row counts.
fn memory(agent: &Agent, name: &str, as_text: bool) -> Result<Reply, Failure> {
    let resident = profiles::resident().map_err(|error| Failure::internal(error.to_string()))?;
    let usage = agent.cluster().usage();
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
        let rows = rows.iter().map(|(what, count)| format!("{count:>12} rows   store: {what}\n"));
        return Ok(Reply::text(resident.chain(rows).collect::<String>()));
    }
    let profile = Profile::new(&[("inuse_space", "bytes"), ("inuse_objects", "count")]);
    let mut profile = profile.taken(SystemTime::now(), Duration::ZERO, None);
    let number = |count: u64| i64::try_from(count).unwrap_or(i64::MAX);
    for (stack, bytes) in resident {
        profile.add(&stack, vec![number(bytes), 0], None);
    }
    for (what, count) in rows {
        profile.add(
            &[what, "rows of the store"].map(Frame::named),
            vec![0, number(count as u64)],
            None,
        );
    }
    profile.remark("OS-level memory usage, not allocations by function; objects are store rows.");
    Ok(packed(name, profile.packed().map_err(unprintable)?))
}

/// Resolves posted addresses to symbols. A `GET` only probes for symbol support.
async fn symbols(call: &Call) -> Result<Reply, Failure> {
    let mut answer = b"num_symbols: 1\n".to_vec();
    if call.method == Method::POST {
        let addresses = String::from_utf8_lossy(call.bytes()?).into_owned();
        answer.extend(unless_stopping(call, profiles::names(&addresses)).await?);
    }
    Ok(Reply::text(answer))
}
