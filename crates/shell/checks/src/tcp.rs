//! TCP checks, which pass if the target accepts a connection and, optionally, completes a TLS
//! handshake.

use std::time::Duration;

use model::Str;

use crate::{
    Outcome,
    dial::{dial, tls_handshake},
    tls::TlsOptions,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TcpProbe {
    /// Target address, as `host:port`.
    pub(crate) address: Str,
    /// The TLS settings, if the check includes a handshake.
    pub(crate) tls: Option<TlsOptions>,
}

impl TcpProbe {
    /// Connects once and disconnects.
    pub(crate) async fn run(&self, timeout: Duration) -> Outcome {
        let address = &self.address;
        let protocol = if self.tls.is_some() { "TCP+TLS" } else { "TCP" };
        match tokio::time::timeout(timeout, self.connect()).await {
            Ok(Ok(())) => Outcome::passing(format!("{protocol} connect {address}: Success")),
            Ok(Err(error)) => Outcome::critical(error),
            Err(_) => Outcome::critical(format!("dial tcp {address}: i/o timeout")),
        }
    }

    async fn connect(&self) -> Result<(), String> {
        let stream = dial(&self.address).await?;
        if let Some(tls) = &self.tls {
            tls_handshake(stream, &self.address, tls, &[]).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use model::CheckStatus;
    use product_tests::{poll::WAIT_TIMEOUT, ports};
    use tokio::net::TcpListener;

    use super::*;

    async fn run(address: &str, tls: Option<TlsOptions>) -> Outcome {
        TcpProbe { address: address.into(), tls }.run(WAIT_TIMEOUT).await
    }

    #[tokio::test]
    async fn an_open_port_passes_and_a_closed_one_fails() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let expected = Outcome::passing(format!("TCP connect {address}: Success"));
        assert_eq!(run(&address, None).await, expected);
        // A dropped listener stays open in a child that another test has forked, until its exec.
        let address = format!("127.0.0.1:{}", ports::free_port());
        let expected =
            Outcome::critical(format!("dial tcp {address}: connect: connection refused"));
        assert_eq!(run(&address, None).await, expected);
    }

    #[tokio::test]
    async fn tls_check_fails_on_plaintext_port() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = tokio::spawn(async move { drop(listener.accept().await) });
        let tls = Some(TlsOptions { skip_verify: true, ..TlsOptions::default() });
        let outcome = run(&address, tls).await;
        assert_eq!(outcome.status, CheckStatus::Critical);
        assert!(outcome.output.starts_with(&format!("TLS handshake with {address}: ")));
        server.await.unwrap();
    }

    #[tokio::test]
    async fn untrusted_certificate_requires_skip_verify() {
        let address = crate::test_tls::serve("").await;
        let tls = |skip_verify| Some(TlsOptions { skip_verify, ..TlsOptions::default() });
        let expected = Outcome::passing(format!("TCP+TLS connect {address}: Success"));
        assert_eq!(run(&address, tls(true)).await, expected);
        assert_eq!(run(&address, tls(false)).await.status, CheckStatus::Critical);
    }

    #[tokio::test]
    async fn invalid_address_is_critical() {
        assert_eq!(run("nonsense", None).await.status, CheckStatus::Critical);
    }
}
