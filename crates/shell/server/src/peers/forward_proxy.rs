//! Reaches a peer through the forward proxy in `HTTPS_PROXY`, as Consul's gRPC client does.

use std::io;

use connector::proxy;
use http::Uri;
use hyper_util::client::proxy::matcher::Intercept;

/// The forward proxy for one address of a peer.
#[derive(Debug)]
pub(super) struct ForwardProxy {
    proxy: Intercept,
    target: Uri,
}

impl ForwardProxy {
    /// Returns the proxy that the environment `variable`s select for `host` and `port`.
    pub(super) fn select(
        host: &str,
        port: u16,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Option<Self> {
        let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
        let target: Uri = format!("https://{host}:{port}").parse().ok()?;
        // The peer chooses the host. One with `/` or `@` would parse as another, and cannot
        // resolve.
        if target.host() != Some(host.as_str()) {
            return None;
        }
        let proxy = proxy::for_target(&target, &proxy::matcher_for_port(variable, Some(port)))?;
        Some(Self { proxy, target })
    }

    /// Returns the proxy's `host:port`, without its credentials.
    pub(super) fn address(&self) -> String {
        let uri = self.proxy.uri();
        format!("{}:{}", uri.host().unwrap_or_default(), uri.port_u16().unwrap_or(80))
    }

    /// Opens a tunnel to the peer. The proxy resolves the peer's name.
    pub(super) async fn connect(&self) -> io::Result<Box<dyn rpc::Io>> {
        // Consul ignores the scheme and never uses TLS to the proxy. Do the same for `https://`,
        // unless that would expose credentials that the URL promises to encrypt.
        let is_supported = match self.proxy.uri().scheme_str() {
            Some("https") => self.proxy.basic_auth().is_none(),
            scheme => scheme == Some("http"),
        };
        if !is_supported {
            return Err(io::Error::other("its URL must start with http://"));
        }
        let tcp = connector::connect(self.address()).await?;
        tcp.set_nodelay(true)?;
        Ok(Box::new(proxy::tunnel(tcp, &self.proxy, &self.target).await?))
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::*;

    fn select(host: &str, url: &str) -> Option<ForwardProxy> {
        ForwardProxy::select(host, 8503, |name| (name == "HTTPS_PROXY").then(|| url.to_owned()))
    }

    #[tokio::test]
    async fn tunnels_to_the_peer_or_reports_the_status() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let proxy = select("2001:db8::1", &format!("http://user:secret@{address}")).unwrap();
        assert_eq!(proxy.address(), address);
        for (status, error) in
            [(200, None), (403, Some("status 403 for CONNECT [2001:db8::1]:8503"))]
        {
            let respond = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut request = Vec::new();
                while !request.ends_with(b"\r\n\r\n") {
                    request.push(stream.read_u8().await.unwrap());
                }
                stream.write_all(format!("HTTP/1.1 {status} x\r\n\r\n").as_bytes()).await.unwrap();
                request
            };
            let (result, request) = tokio::join!(proxy.connect(), respond);
            assert!(request.starts_with(b"CONNECT [2001:db8::1]:8503 HTTP/1.1\r\n"));
            assert_eq!(result.err().map(|error| error.to_string()).as_deref(), error);
        }
    }

    #[tokio::test]
    async fn refuses_socks_and_plaintext_credentials_for_a_tls_proxy() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        for prefix in ["socks5://", "https://user:secret@"] {
            let url = format!("{prefix}{}", listener.local_addr().unwrap());
            let error = select("peer.example", &url).unwrap().connect().await.err().unwrap();
            assert_eq!(error.to_string(), "its URL must start with http://");
        }
    }

    #[test]
    fn loopback_and_malformed_hosts_have_no_proxy() {
        for host in ["127.0.0.1", "::1", "a.example/b", "a@b.example", "a\r\nb"] {
            assert!(select(host, "http://proxy.example").is_none(), "{host}");
        }
    }
}
