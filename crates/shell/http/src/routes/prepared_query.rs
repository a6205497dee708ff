//! `/v1/query…`: prepared queries.

use std::{collections::BTreeMap, sync::Once};

use http::{Method, StatusCode};
use model::{Caller, PreparedQuery};
use server::{ReadOptions, RpcError, RpcQuery, SetPreparedQuery};
use state::{
    Command, ExecuteRequest,
    query::{self, QueryLookupError},
    references::Reference,
};

use super::config::references;
use crate::{
    call::{Call, peer_meta::PeeringLookup, read::with_effective_consistency},
    error::HttpError,
    request::decode::{DECODE_FAILED, prepared_query},
    response::reply::Reply,
    shape::prepared_query::{ExecuteResponse, ExplainResponse, PreparedQueryView},
};

/// `/v1/query`
pub(super) async fn list_or_create(call: Call) -> Result<Reply, HttpError> {
    if call.method == Method::POST {
        return create(&call).await;
    }
    let query = query::PreparedQueryList { partition: call.partition()? };
    let (queries, meta) = call.read_with_consistency(&query).await?.into_parts();
    let rows: Vec<PreparedQueryView<'_>> = queries.iter().map(|query| (&**query).into()).collect();
    Ok(call.json(&rows)?.with_meta(&meta))
}

async fn create(call: &Call) -> Result<Reply, HttpError> {
    let query = decode_query(call)?;
    if !query.id.is_empty() {
        return Err(HttpError::internal("ID must be empty when creating a new prepared query"));
    }
    let referenced = Reference::of_query(&query);
    let id = call.operate(SetPreparedQuery(query)).await?;
    let reply = call.json(&BTreeMap::from([("ID", id)]))?;
    Ok(references::warn(call, referenced, reply).await)
}

/// Decodes the prepared query in the request body and resolves its partition.
fn decode_query(call: &Call) -> Result<PreparedQuery, HttpError> {
    let query = call.decode_body(DECODE_FAILED, prepared_query::read)?;
    call.require_datacenter()?;
    let partition = call.scope().partition_with_body(&query.partition)?;
    Ok(PreparedQuery { partition, ..query })
}

/// `/v1/query/ID`, `/v1/query/NAME/execute` and `/v1/query/NAME/explain`
pub(super) async fn by_id_or_name(call: Call) -> Result<Reply, HttpError> {
    for (suffix, is_execution) in [("/execute", true), ("/explain", false)] {
        let Some(name) = call.path_suffix.strip_suffix(suffix) else { continue };
        if call.method != Method::GET {
            let text = format!("method {} not allowed", call.method);
            let rejection = Reply::from(HttpError::new(StatusCode::METHOD_NOT_ALLOWED, text));
            return Ok(rejection.with_header("allow", "GET"));
        }
        return if is_execution { execute(&call, name).await } else { explain(&call, name).await };
    }
    let id = call.path_suffix.as_str().into();
    match call.method {
        Method::PUT => {
            let body = if call.body_bytes()?.is_empty() {
                PreparedQuery { partition: call.partition()?, ..PreparedQuery::default() }
            } else {
                decode_query(&call)?
            };
            let referenced = Reference::of_query(&body);
            call.operate(SetPreparedQuery(PreparedQuery { id, ..body })).await?;
            Ok(references::warn(&call, referenced, Reply::empty_ok()).await)
        }
        Method::DELETE => {
            call.require_datacenter()?;
            let partition = call.partition()?;
            call.apply_command(Command::PreparedQueryDelete { partition, id }).await?;
            Ok(Reply::empty_ok())
        }
        _ => read(&call, query::PreparedQueryGet { partition: call.partition()?, id }).await,
    }
}

async fn read(call: &Call, query: query::PreparedQueryGet) -> Result<Reply, HttpError> {
    // A missing query must return 404 without blocking, even for an unknown token.
    let options = call.read_options()?.non_blocking().to_read_options(0.0);
    let existing = match call.cluster().query(&call.caller, &query, options).await {
        Err(unknown @ RpcError::TokenNotFound { .. }) => {
            call.cluster().query(&Caller::ANONYMOUS, &query, options).await.or(Err(unknown))
        }
        existing => existing,
    };
    if let Err(error) = existing?.result.value()
        && !matches!(error, QueryLookupError::Hidden)
    {
        return Err(lookup_error(error.clone()));
    }
    let (found, meta) = call.read_with_consistency(&query).await?.into_parts();
    let found = found.map_err(lookup_error)?;
    Ok(call.json(&[PreparedQueryView::from(&*found)])?.with_meta(&meta))
}

async fn explain(call: &Call, name: &str) -> Result<Reply, HttpError> {
    let query = query::PreparedQueryResolve { partition: call.partition()?, name: name.into() };
    let request = call.read_options()?;
    let (found, meta) = call.query(&query, request.non_blocking()).await?.into_parts();
    let (found, meta) = (found.map_err(lookup_error)?, with_effective_consistency(meta, request));
    Ok(call.json(&ExplainResponse::new(&found, &meta))?.with_meta(&meta))
}

async fn execute(call: &Call, name: &str) -> Result<Reply, HttpError> {
    let mut execution = ExecuteRequest {
        partition: call.partition()?,
        query: name.into(),
        limit: parse_limit(call)?,
        connect: parse_connect(call)?,
        near: call.params.get("near").into(),
        agent: call.api.agent().local().node().node.clone().into(),
        address: call.client_address(),
        seed: rand::random(),
        tracks_all_targets: true,
        aliases: call.api.agent().startup_config().datacenter_aliases.clone(),
    };
    let mut request = call.read_options()?;
    let cached = request.cached.then(|| {
        let cache_key =
            ("query", &execution.partition, &execution.query, execution.limit, execution.connect);
        call.api.cached_queries().record_local(cache_key)
    });
    if request.cached && call.api.agent().server().is_none() {
        // A cached result has one order. It differs between agents, which spreads the load.
        let mix = |seed: u64, byte| seed.wrapping_mul(31).wrapping_add(u64::from(byte));
        execution.seed = execution.agent.bytes().fold(0, mix);
        call.cluster().keep_cached(&call.caller, execution.erased());
        request = request.stale();
    }
    // For a blocking request, wait for a change first and execute the prepared query afterwards, so
    // that the execution uses the token that the prepared query has by then.
    let warning = if request.min_index > 0 {
        let options = request.to_read_options(rand::random());
        Box::pin(wait_for_change(call, &execution, options)).await?
    } else {
        None
    };
    let (executed, meta) = call.query(&execution, request.non_blocking()).await?.into_parts();
    let (executed, mut meta) =
        (executed.map_err(lookup_error)?, with_effective_consistency(meta, request));
    meta.cached = cached;
    let mut reply =
        call.json(&ExecuteResponse::new(&executed, call.datacenter(), &meta))?.with_meta(&meta);
    if let Some(warning) = warning {
        static LOGGED: Once = Once::new();
        LOGGED
            .call_once(|| tracing::warn!(cause = %warning, "ignoring ?index= on a prepared query"));
        reply = reply.with_warning(&warning);
    }
    if executed.scope.is_local() {
        Ok(reply)
    } else {
        PeeringLookup::new(call, executed.scope).add_headers(reply, &meta).await
    }
}

/// Waits until the result of an execution may have changed. If a server rejects the wait, returns
/// its reason at once: earlier releases ignore `?index=`, and their clients must keep working.
async fn wait_for_change(
    call: &Call,
    execution: &ExecuteRequest,
    options: ReadOptions,
) -> Result<Option<String>, HttpError> {
    let watch = execution.watch();
    tokio::select! {
        biased;
        result = call.cluster().query_any(&call.caller, watch.erased(), options) => match result {
            Ok(_) => Ok(None),
            Err(RpcError::InvalidRequest(reason)) => Ok(Some(reason)),
            Err(error) => Err(error.into()),
        },
        () = call.api.stopping() => Err(HttpError::shutting_down()),
    }
}

/// Parses `?limit=`. Zero or a negative value means no limit.
fn parse_limit(call: &Call) -> Result<usize, HttpError> {
    let text = call.params.get("limit");
    if text.is_empty() {
        return Ok(0);
    }
    let limit: i64 = text.parse().map_err(|_| {
        HttpError::internal(format!(
            "Bad limit: expected a number, not {:?}",
            model::sanitize_name(text)
        ))
    })?;
    Ok(usize::try_from(limit).unwrap_or_default())
}

/// Parses `?connect=`, which selects mesh-capable instances.
fn parse_connect(call: &Call) -> Result<bool, HttpError> {
    let text = call.params.get("connect");
    let invalid = || {
        let text = model::sanitize_name(text);
        HttpError::internal(format!(
            "Error parsing 'connect' value: expected a boolean, not {text:?}"
        ))
    };
    if text.is_empty() { Ok(false) } else { call.bool_param("connect").ok_or_else(invalid) }
}

fn lookup_error(error: QueryLookupError) -> HttpError {
    let status = match error {
        QueryLookupError::Unknown => StatusCode::NOT_FOUND,
        QueryLookupError::Hidden => StatusCode::FORBIDDEN,
        QueryLookupError::TemplateById | QueryLookupError::Template(_) => {
            StatusCode::INTERNAL_SERVER_ERROR
        }
    };
    HttpError::new(status, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookup_errors_have_consul_statuses() {
        let response = |error: QueryLookupError| {
            let HttpError { status, text } = lookup_error(error);
            (status.as_u16(), text)
        };
        assert_eq!(response(QueryLookupError::Unknown), (404, "Query not found".to_owned()));
        assert_eq!(response(QueryLookupError::Hidden), (403, "Permission denied".to_owned()));
        assert_eq!(response(QueryLookupError::TemplateById).0, 500);
    }
}
