//! The `Status` methods, which need no token.

use crate::{
    call::Call,
    error::Error,
    method::{Method, methods},
    reply::Reply,
};

pub(crate) const METHODS: &[Method] = methods! { Method:
    Exempt "Status.Ping" => ping,
};

async fn ping(_: &Call) -> Result<Reply, Error> {
    Ok(Reply::empty())
}
