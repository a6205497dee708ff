//! `/v1/query…`: prepared queries.

use std::collections::BTreeMap;

use http::{Method, StatusCode};
use model::{Caller, PreparedQuery};
use server::SetPreparedQuery;
use state::{
    Command, Execution,
    query::{self, NoQuery},
};

use crate::{
    call::{Call, read::telling},
    error::Failure,
    request::decode::{UNDECODABLE, prepared_query},
    response::reply::Reply,
    shape::prepared_query::{Explained, Found, ShownQuery},
};

/// `/v1/query`
pub(super) async fn all(call: Call) -> Result<Reply, Failure> {
    if call.method == Method::POST {
        return create(&call).await;
    }
    let query = query::PreparedQueryList { partition: call.partition()? };
    let (queries, meta) = call.read_telling(&query).await?.into_parts();
    let shown: Vec<ShownQuery<'_>> = queries.iter().map(|query| (&**query).into()).collect();
    Ok(call.json(&shown)?.with_meta(&meta))
}

async fn create(call: &Call) -> Result<Reply, Failure> {
    let query = decoded(call)?;
    if !query.id.is_empty() {
        return Err(Failure::internal("ID must be empty when creating a new prepared query"));
    }
    let id = call.operate(SetPreparedQuery(query)).await?;
    call.json(&BTreeMap::from([("ID", id)]))
}

/// Decodes the query in the body and resolves its partition.
fn decoded(call: &Call) -> Result<PreparedQuery, Failure> {
    let query = call.decode(UNDECODABLE, prepared_query::read)?;
    call.require_datacenter()?;
    let partition = call.scope().partition_with(&query.partition)?;
    Ok(PreparedQuery { partition, ..query })
}

/// `/v1/query/ID`, `/v1/query/NAME/execute` and `/v1/query/NAME/explain`
pub(super) async fn one(call: Call) -> Result<Reply, Failure> {
    for (suffix, is_execution) in [("/execute", true), ("/explain", false)] {
        let Some(name) = call.rest.strip_suffix(suffix) else { continue };
        if call.method != Method::GET {
            let text = format!("method {} not allowed", call.method);
            let refusal = Reply::from(Failure::new(StatusCode::METHOD_NOT_ALLOWED, text));
            return Ok(refusal.with_header("allow", "GET"));
        }
        return if is_execution { execute(&call, name).await } else { explain(&call, name).await };
    }
    let id = call.rest.as_str().into();
    match call.method {
        Method::PUT => {
            let body = match call.bytes()?.is_empty() {
                true => PreparedQuery { partition: call.partition()?, ..PreparedQuery::default() },
                false => decoded(&call)?,
            };
            call.operate(SetPreparedQuery(PreparedQuery { id, ..body })).await?;
            Ok(Reply::done())
        }
        Method::DELETE => {
            call.require_datacenter()?;
            let partition = call.partition()?;
            call.command(Command::PreparedQueryDelete { partition, id }).await?;
            Ok(Reply::done())
        }
        _ => read(&call, query::PreparedQueryGet { partition: call.partition()?, id }).await,
    }
}

async fn read(call: &Call, query: query::PreparedQueryGet) -> Result<Reply, Failure> {
    // Check existence first, as the agent: a missing query is 404 for any caller, and must not
    // block.
    let request = call.read_request()?.at_once();
    let known = call.ask_as(&Caller::Agent, &query, request).await?;
    known.into_parts().0.map_err(refused)?;
    let (found, meta) = call.read_telling(&query).await?.into_parts();
    let found = found.map_err(refused)?;
    Ok(call.json(&[ShownQuery::from(&*found)])?.with_meta(&meta))
}

async fn explain(call: &Call, name: &str) -> Result<Reply, Failure> {
    let query = query::PreparedQueryResolve { partition: call.partition()?, name: name.into() };
    let request = call.read_request()?;
    let (found, meta) = call.ask(&query, request.at_once()).await?.into_parts();
    let (found, meta) = (found.map_err(refused)?, telling(meta, request));
    Ok(call.json(&Explained::new(&found, &meta))?.with_meta(&meta))
}

async fn execute(call: &Call, name: &str) -> Result<Reply, Failure> {
    let wanted = Execution {
        partition: call.partition()?,
        query: name.into(),
        limit: limit(call)?,
        connect: connect(call)?,
        near: call.params.get("near").into(),
        agent: call.api.agent().local().node().node.clone(),
        address: call.client_address(),
        seed: rand::random(),
    };
    let request = call.read_request()?;
    let cached = request.cached.then(|| {
        let question = ("query", &wanted.partition, &wanted.query, wanted.limit, wanted.connect);
        call.api.questions().lookup(question)
    });
    let (executed, meta) = call.ask(&wanted, request.at_once()).await?.into_parts();
    let (executed, mut meta) = (executed.map_err(refused)?, telling(meta, request));
    meta.cached = cached;
    let reply = call.json(&Found::new(&executed, call.datacenter(), &meta))?.with_meta(&meta);
    match executed.scope.is_local() {
        true => Ok(reply),
        false => call.with_meta_of(&executed.scope, reply, &meta).await,
    }
}

/// Parses `?limit=`. Zero or a negative number means no limit.
fn limit(call: &Call) -> Result<usize, Failure> {
    let text = call.params.get("limit");
    if text.is_empty() {
        return Ok(0);
    }
    let limit: i64 = text.parse().map_err(|_| {
        Failure::internal(format!("Bad limit: expected a number, not {:?}", model::shown(text)))
    })?;
    Ok(usize::try_from(limit).unwrap_or_default())
}

/// Parses `?connect=`, which selects mesh-capable instances.
fn connect(call: &Call) -> Result<bool, Failure> {
    let text = call.params.get("connect");
    let invalid = || {
        let text = model::shown(text);
        Failure::internal(format!(
            "Error parsing 'connect' value: expected a boolean, not {text:?}"
        ))
    };
    if text.is_empty() { Ok(false) } else { call.switch("connect").ok_or_else(invalid) }
}

fn refused(error: NoQuery) -> Failure {
    let status = match error {
        NoQuery::Unknown => StatusCode::NOT_FOUND,
        NoQuery::Hidden => StatusCode::FORBIDDEN,
        NoQuery::IdOfTemplate | NoQuery::Template(_) => StatusCode::INTERNAL_SERVER_ERROR,
    };
    Failure::new(status, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookup_errors_have_consul_statuses() {
        let told = |error: NoQuery| {
            let Failure { status, text } = refused(error);
            (status.as_u16(), text)
        };
        assert_eq!(told(NoQuery::Unknown), (404, "Query not found".to_owned()));
        assert_eq!(told(NoQuery::Hidden), (403, "Permission denied".to_owned()));
        assert_eq!(told(NoQuery::IdOfTemplate).0, 500);
    }
}
