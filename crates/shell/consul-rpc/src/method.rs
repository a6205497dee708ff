//! The rows of the method tables.

use futures_util::future::BoxFuture;
use tonic::Status;

use crate::{
    call::Call,
    error::Error,
    reply::{GrpcReply, Reply},
};

/// The limit of `limits.request_limits` that a method counts against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Read,
    Write,
    Exempt,
    /// A write that an agent may also send before it has a certificate.
    Enrollment,
}

/// A method whose request and response are msgpack.
pub(crate) struct Method {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    pub(crate) handler: for<'c> fn(&'c Call) -> BoxFuture<'c, Result<Reply, Error>>,
}

/// A gRPC method with one request message.
pub(crate) struct GrpcMethod {
    /// The path, `/PACKAGE.SERVICE/METHOD`.
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    pub(crate) handler: fn(Call) -> BoxFuture<'static, Result<GrpcReply, Status>>,
}

/// Builds a table of [`Method`] or [`GrpcMethod`] from rows of `KIND "NAME" => handler`.
macro_rules! methods {
    ($row:ident: $($kind:ident $name:literal => $handler:path),* $(,)?) => {
        &[$($row {
            name: $name,
            kind: $crate::method::Kind::$kind,
            handler: |call| Box::pin($handler(call)),
        }),*]
    };
}
pub(crate) use methods;
