//! `/v1/snapshot`: saves and restores the cluster state.

use std::time::Duration;

use futures_util::TryStreamExt;
use http::{Method, StatusCode};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use model::tenancy::ALL_NAMESPACES;
use server::{ArchiveUpload, ConsulFormat, RestoreOptions, RpcError, SaveArchive};
use syntax::duration::GoDuration;

use crate::{
    call::Call,
    error::HttpError,
    request::upload::Upload,
    response::reply::{ARCHIVE_CONTENT_TYPE, Reply},
};

/// Maximum number of warnings sent as headers. Clients and proxies reject responses with
/// too many headers.
const MAX_WARNING_HEADERS: usize = 20;
const MAX_WARNING_HEADER_BYTES: usize = 3_000;

/// Saves a snapshot on `GET`, and restores one on `PUT`.
pub(super) async fn save_or_restore(call: Call) -> Result<Reply, HttpError> {
    match call.method {
        Method::GET => save(&call).await,
        _ => restore(call, false).await,
    }
}

/// `PUT /v1/snapshot/dry-run`. It is a route, because an earlier release would ignore a parameter
/// and restore the snapshot.
pub(super) async fn dry_run(call: Call) -> Result<Reply, HttpError> {
    restore(call, true).await
}

async fn save(call: &Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    let consul = consul_format(call)?;
    let request = SaveArchive { is_stale: call.params.has("stale"), consul };
    let saved = call.cluster().save_archive(&call.caller, request).await;
    let saved = saved.map_err(|error| match error {
        RpcError::InvalidRequest(text) if consul.is_some() => HttpError::bad_request(text),
        other => other.into(),
    })?;
    let download = Some(StreamBody::new(saved.chunks.map_ok(Frame::data)).boxed_unsync());
    // Consul's client requires these three headers.
    let mut reply = Reply { download, ..Reply::from_content(ARCHIVE_CONTENT_TYPE, "") }
        .with_header("x-consul-index", &saved.index.to_string())
        .with_header("x-consul-knownleader", &saved.contact.known_leader.to_string())
        .with_header("x-consul-lastcontact", &saved.contact.last_contact.as_millis().to_string());
    if let Some(format) = consul {
        reply = reply.with_header("x-consul-snapshot-version", &format.version.to_string());
    }
    let warnings: Vec<String> = saved.warning.unwrap_or_default().lines().map(Into::into).collect();
    Ok(with_first_warnings(reply, &warnings, "the server's log"))
}

/// Parses `?format` and the options of Consul's format.
fn consul_format(call: &Call) -> Result<Option<ConsulFormat>, HttpError> {
    let version = call.params.value("consul-version");
    let omit_unsupported = call.flag_param("omit-unsupported")?;
    match call.params.value("format") {
        Some("consul") => {
            let version = version.map(str::parse).transpose();
            let version = version.map_err(|error: String| HttpError::bad_request(error))?;
            Ok(Some(ConsulFormat { version: version.unwrap_or_default(), omit_unsupported }))
        }
        None | Some("native") if version.is_none() && !omit_unsupported => Ok(None),
        None | Some("native") => {
            Err(HttpError::bad_request("consul-version and omit-unsupported require format=consul"))
        }
        Some(other) => {
            Err(HttpError::bad_request(format!("Invalid format {other:?}: use native or consul")))
        }
    }
}

async fn restore(mut call: Call, is_dry_run: bool) -> Result<Reply, HttpError> {
    let mut body = call
        .upload
        .take()
        .ok_or_else(|| HttpError::internal("the request body was already consumed"))?;
    let (upload, request) = match receive_archive(&call, &mut body, is_dry_run).await {
        Ok(received) => received,
        Err(failure) => {
            body.discard().await;
            return Err(failure);
        }
    };
    let request =
        request.with_local_services(call.api.agent().local().services(ALL_NAMESPACES).into_keys());
    Ok(restore_reply(&call.cluster().finish_restore(&call.caller, upload, request).await?))
}

/// Validates the request and checks the caller's permission before reading the archive from the
/// body.
async fn receive_archive(
    call: &Call,
    body: &mut Upload,
    is_dry_run: bool,
) -> Result<(ArchiveUpload, RestoreOptions), HttpError> {
    call.require_datacenter()?;
    if call.params.has("stale") {
        return Err(HttpError::internal("stale not allowed for restore"));
    }
    let mut request = RestoreOptions::default();
    if let Some(text) = call.params.value("node-grace") {
        request = request.with_node_grace(parse_node_grace(text)?);
    }
    if call.flag_param("omit-dialing-peerings")? {
        request = request.without_dialing_peerings();
    }
    if call.flag_param("once")? {
        request = request.only_once();
    }
    if call.flag_param("summary")? {
        request = request.with_summary();
    }
    let mut upload = if is_dry_run {
        call.cluster().begin_dry_run(&call.caller).await?
    } else {
        call.cluster().begin_restore(&call.caller).await?
    };
    ArchiveUpload::check_size(body.declared_size())?;
    while let Some(chunk) = body.next_chunk().await? {
        upload = upload.append(&chunk).await?;
    }
    Ok((upload, request))
}

/// Builds the response to a restore: all warnings in the body, one per line, and the first few also
/// in headers.
fn restore_reply(warnings: &[String]) -> Reply {
    if warnings.is_empty() {
        return Reply::from_status(StatusCode::OK);
    }
    let reply = Reply::text(warnings.join("\n") + "\n");
    with_first_warnings(reply, warnings, "the response body and the server's log")
}

/// Adds as many warnings as fit in headers, and says that the others are in `location`.
fn with_first_warnings(mut reply: Reply, warnings: &[String], location: &str) -> Reply {
    let mut size = 0;
    for (sent, warning) in warnings.iter().enumerate() {
        size += warning.len();
        if sent == MAX_WARNING_HEADERS || size > MAX_WARNING_HEADER_BYTES {
            let remaining = warnings.len() - sent;
            let text = format!("{remaining} more warnings are in {location}");
            return reply.with_warning(&text);
        }
        reply = reply.with_warning(warning);
    }
    reply
}

/// Parses `?node-grace`: the grace period for which restored nodes are retained while waiting for
/// their agents to rejoin.
fn parse_node_grace(text: &str) -> Result<Duration, HttpError> {
    text.parse().ok().and_then(GoDuration::to_std).ok_or_else(|| {
        HttpError::bad_request(format!(
            "Invalid node-grace {text:?}: expected a duration such as 24h"
        ))
    })
}
