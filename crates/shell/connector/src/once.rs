//! Adapts an established connection to APIs that expect a connector service.

use std::io;

use hyper_util::rt::TokioIo;

/// Returns a connector that yields `stream` on the first call and fails afterwards.
pub fn once<S: Send + 'static>(
    stream: S,
) -> impl tower::Service<
    http::Uri,
    Response = TokioIo<S>,
    Error = io::Error,
    Future = impl Future<Output = Result<TokioIo<S>, io::Error>> + Send,
> + Send {
    let mut stream = Some(stream);
    tower::service_fn(move |_| {
        let stream = stream.take().map(TokioIo::new);
        async move { stream.ok_or_else(|| io::ErrorKind::NotConnected.into()) }
    })
}
