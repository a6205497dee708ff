//! Handshakes between agents whose own certificates have `CA:TRUE`.

use pki::{ClientCaBundle, OperatorChain, RpcRole, RpcSettings, RpcTlsConfig};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair,
};
use rustls::Error;

use crate::handshake::run_handshake;

const NAME: &str = "server.dc1.consul";

type Certified = CertifiedIssuer<'static, KeyPair>;

/// Issues a certificate for [`NAME`] with `CA:TRUE`. Without an issuer, it is self-signed.
fn issue(subject: &str, issuer: Option<&Certified>, edit: fn(&mut CertificateParams)) -> Certified {
    let mut params = CertificateParams::new([NAME.to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, subject);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    edit(&mut params);
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    match issuer {
        None => CertifiedIssuer::self_signed(params, key).unwrap(),
        Some(issuer) => CertifiedIssuer::signed_by(params, key, issuer).unwrap(),
    }
}

fn agent(root: &Certified, chain: &[&Certified]) -> RpcTlsConfig {
    let mut authority = ClientCaBundle::new();
    authority.add_pem(root.pem().as_bytes()).unwrap();
    let pem: String = chain.iter().map(|it| it.pem()).collect();
    let key = chain[0].key().serialize_pem();
    let identity = OperatorChain::from_pem(pem.as_bytes()).unwrap().with_key(key.as_bytes());
    RpcTlsConfig::new(&RpcSettings {
        identity: Some(identity.unwrap()),
        authority: Some(authority),
        verify_incoming: true,
        dial_with_tls: true,
        verify_server_hostname: true,
        server_name: NAME.into(),
        ..RpcSettings::default()
    })
    .unwrap()
}

fn connect(from: &RpcTlsConfig, to: &RpcTlsConfig) -> Result<RpcRole, Error> {
    let (client, _) = from.client().unwrap();
    let (_, accepted) = run_handshake(&client, &to.server().unwrap(), NAME)?;
    Ok(to.role(accepted.peer_certificates().unwrap()))
}

#[test]
fn certificate_with_the_ca_flag_identifies_a_server() {
    let root = issue("root", None, |_| {});
    let middle = issue("middle", Some(&root), |_| {});
    let direct = agent(&root, &[&issue("a", Some(&root), |_| {})]);
    let chained = agent(&root, &[&issue("b", Some(&middle), |_| {}), &middle]);
    assert_eq!(connect(&direct, &chained), Ok(RpcRole::Server));
    assert_eq!(connect(&chained, &direct), Ok(RpcRole::Server));

    // Health checks, the CLI and the clients of Vault and identity providers share a verifier.
    let https = pki::https_client_config(&root.pem(), Vec::new).unwrap();
    let server = chained.server().unwrap();
    run_handshake(&https, &server, NAME).unwrap();
    assert!(run_handshake(&https, &server, "other.example").is_err());
}

#[test]
fn ca_flag_exempts_a_certificate_from_no_other_check() {
    let root = issue("root", None, |_| {});
    let valid = agent(&root, &[&issue("a", Some(&root), |_| {})]);
    let namesake = issue("root", None, |_| {});
    let leaf = issue("leaf", Some(&root), |it| it.is_ca = IsCa::ExplicitNoCa);
    let last =
        issue("last", Some(&root), |it| it.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)));
    let too_deep = issue("deep", Some(&last), |_| {});
    let expire: fn(&mut CertificateParams) = |it| it.not_after = rcgen::date_time_ymd(2001, 1, 1);
    let restrict: fn(&mut CertificateParams) =
        |it| it.extended_key_usages.push(ExtendedKeyUsagePurpose::CodeSigning);
    for (defect, invalid) in [
        ("signature", agent(&root, &[&issue("b", Some(&namesake), |_| {})])),
        ("self-signed", agent(&root, &[&namesake])),
        ("issuer is no CA", agent(&root, &[&issue("b", Some(&leaf), |_| {}), &leaf])),
        ("path length", agent(&root, &[&issue("b", Some(&too_deep), |_| {}), &too_deep, &last])),
        ("expiry", agent(&root, &[&issue("b", Some(&root), expire)])),
        ("usage", agent(&root, &[&issue("b", Some(&root), restrict)])),
    ] {
        assert!(connect(&valid, &invalid).is_err(), "server: {defect}");
        assert!(connect(&invalid, &valid).is_err(), "client: {defect}");
    }
}
