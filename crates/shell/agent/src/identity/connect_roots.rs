//! A server's trust in the Connect CA, which signs the certificates of client agents.

use server::Server;
use state::query::CaRootsGet;

use crate::tls::rpc::RpcTls;

/// Trusts the roots in the local store. [`follow_roots`] reports a failure to read them.
pub(crate) fn trust_stored_roots(server: &Server, tls: &RpcTls) {
    let Ok(stored) = server.cached_result(&CaRootsGet) else { return };
    let roots = stored.value().iter().flat_map(|it| &it.roots).map(|it| it.root_cert.clone());
    if let Err(error) = tls.set_connect_roots(roots.collect()) {
        tracing::error!("auto_encrypt: failed to trust the CA roots: {error}");
    }
}

/// Keeps the RPC listener's trust in step with the roots of the Connect CA. Never returns.
///
/// It reads the local store, so that client agents can connect while there is no leader.
pub(crate) async fn follow_roots(server: &Server, tls: RpcTls) {
    let mut consul_roots = server.standby().consul_roots();
    while !server.standby().is_serving() {
        let roots = consul_roots.borrow_and_update().clone();
        if let Err(error) = tls.set_connect_roots(roots) {
            tracing::error!("auto_encrypt: failed to trust Consul's CA roots: {error}");
        }
        tokio::select! {
            () = server.standby().serving() => {}
            _ = consul_roots.changed() => {}
        }
    }
    loop {
        let stored = match server.cached_result(&CaRootsGet) {
            Ok(stored) => stored,
            Err(error) => {
                return tracing::error!("auto_encrypt: failed to read the CA roots: {error}");
            }
        };
        trust_stored_roots(server, &tls);
        stored.changed().await;
    }
}
