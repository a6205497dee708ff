//! Shares a serialized response between requests that read the same query result.

use server::Encodings;

use crate::{error::HttpError, response::reply::Reply, uri::query::Params};

/// The entry for one JSON body in the cache of a query result.
pub(crate) struct BodyCache<'r> {
    encodings: &'r Encodings,
    key: String,
}

impl<'r> BodyCache<'r> {
    /// Selects the entry by `shape`, a name that identifies the serializer, and by the request's
    /// filter and format parameters.
    pub(crate) fn new(encodings: &'r Encodings, shape: &str, params: &Params) -> Self {
        let mut key = shape.to_owned();
        for name in ["filter", "passing", "node-meta", "pretty"] {
            for value in params.all(name) {
                // Escape the separator by doubling it, so that a value cannot be mistaken for
                // another parameter.
                key.extend(["&", name, "=", &value.replace('&', "&&")]);
            }
        }
        Self { encodings, key }
    }

    /// Returns a 200 response with the cached body. Calls `serialize` on a cache miss.
    pub(crate) fn reply(
        self,
        serialize: impl FnOnce() -> Result<Vec<u8>, HttpError>,
    ) -> Result<Reply, HttpError> {
        let body = self.encodings.get_or_insert(&self.key, serialize)?;
        Ok(Reply::cached(body, self.encodings.clone(), self.key))
    }

    /// Like [`Self::reply`], but `serialize` is a future, because evaluating `?filter=` may have to
    /// wait.
    pub(crate) async fn reply_filtered(
        self,
        serialize: impl Future<Output = Result<Vec<u8>, HttpError>>,
    ) -> Result<Reply, HttpError> {
        if let Some(body) = self.encodings.get(&self.key) {
            return Ok(Reply::cached(body, self.encodings.clone(), self.key));
        }
        let serialized = serialize.await;
        self.reply(|| serialized)
    }
}
