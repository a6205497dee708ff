//! `AutoEncrypt.Sign`, with which an agent obtains its first certificate.

use consul_format::{GoValue, encode, go};
use pki::LeafCsr;
use server::SignLeaf;
use state::query::CaRootsGet;

use crate::{
    call::Call,
    error::Error,
    method::{Method, methods},
    reply::{Meta, Reply},
    service_mesh::ca::issued_cert,
};

pub(crate) const METHODS: &[Method] = methods! { Method:
    Enrollment "AutoEncrypt.Sign" => sign,
};

async fn sign(call: &Call) -> Result<Reply, Error> {
    if !call.agent.startup_config().tls.auto_encrypt.allow_tls {
        return Err("set auto_encrypt.allow_tls on the servers to use this endpoint".into());
    }
    let csr_pem = call.body().text("CSR").to_owned();
    // The caller has no certificate, so it must not obtain one for a service.
    let LeafCsr::Agent(_) = LeafCsr::from_pem(&csr_pem).map_err(|it| it.to_string())? else {
        return Err("the CSR does not identify a client agent".into());
    };
    let signed = call.operate(SignLeaf { csr_pem }).await?;
    let read = call.read_now(&CaRootsGet).await?;
    let roots = read.result.value().as_ref().ok_or("the CA is not initialized yet; retry later")?;
    Ok(Reply::value(go! {
        "IssuedCert": issued_cert(&signed),
        "ConnectCARoots": encode::ca_roots(roots).merged(Meta::from(&read).fields()),
        "ManualCARoots": GoValue::list(call.agent.rpc_ca_pems()),
        "VerifyServerHostname": call.agent.config().tls.verify_server_hostname,
    }))
}
