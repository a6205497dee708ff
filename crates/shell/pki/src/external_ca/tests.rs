//! Tests with a CA that, like Vault, certifies any name that it is given.

use model::connect::CaSettings;
use proptest::prelude::*;
use rcgen::{CertificateParams, DistinguishedName, DnType, SanType, SubjectPublicKeyInfo};

use super::*;
use crate::{
    LeafCsr, NewRoot, agent_leaf::AgentId, cross_sign::cross_sign, leaf::load_issuer, new_root,
    vault_root,
};

const NOW: u64 = 1_800_000_000;
const GATEWAY: &str = "spiffe://c1.consul/gateway/mesh/dc/dc1";

fn authority() -> NewRoot {
    new_root("c1", &CaSettings::default(), NOW).unwrap()
}

fn signed_by(child: &NewRoot, parent: &NewRoot) -> String {
    cross_sign(&child.root, &parent.root, &parent.private_key, NOW).unwrap()
}

fn certify(signer: &NewRoot, request: &ApprovedCsr, names: &[&str]) -> String {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    for name in names.iter().copied() {
        if let Some(name) = name.strip_prefix("CN=") {
            params.distinguished_name.push(DnType::CommonName, name);
        } else if let Some(name) = name.strip_prefix("O=") {
            params.distinguished_name.push(DnType::OrganizationName, name);
        } else if let Ok(address) = name.parse() {
            params.subject_alt_names.push(SanType::IpAddress(address));
        } else {
            let kind = if name.contains("://") { SanType::URI } else { SanType::DnsName };
            params.subject_alt_names.push(kind(name.try_into().unwrap()));
        }
    }
    let key = SubjectPublicKeyInfo::from_der(&request.0.public_key_der).unwrap();
    let issuer = load_issuer(&signer.root.root_cert, &signer.private_key).unwrap();
    params.signed_by(&key, &issuer).unwrap().pem()
}

#[test]
fn only_approved_names_under_the_active_root_are_accepted() {
    let [root, signer, other] = [(); 3].map(|()| authority());
    let issuer = signed_by(&signer, &root);
    let accept = |csr: &ServiceKeyAndCsr, names: &[&str], root: &CaRoot| {
        let request = LeafCsr::from_pem(&csr.csr_pem).unwrap().approve(root, "dc1", NOW).unwrap();
        request.accept(&certify(&signer, &request, names), &issuer, root, NOW)
    };
    let csr = generate_ingress_csr(GATEWAY, &["server.dc1.consul".to_owned()]).unwrap();
    assert!(accept(&csr, &[GATEWAY], &root.root).unwrap().chain_pem.ends_with(&issuer));
    assert_eq!(accept(&csr, &[GATEWAY], &other.root), Err(ExternalCaError::OtherRoot));
    for extra in ["server.dc1.consul", "CN=server.dc1.consul", "10.0.0.1", "spiffe://c2.consul"] {
        assert_eq!(accept(&csr, &[GATEWAY, extra], &root.root), Err(ExternalCaError::NotApproved));
    }
    assert_eq!(accept(&csr, &[], &root.root), Err(ExternalCaError::NotApproved));

    let id = AgentId { partition: "default".into(), datacenter: "dc1".into(), node: "n".into() };
    let csr = id.generate_csr(&["localhost".to_owned()], &[[127, 0, 0, 1].into()]).unwrap();
    accept(&csr, &[&id.requested_uri(), "localhost", "127.0.0.1"], &root.root).unwrap();
    assert!(accept(&csr, &["spiffe://c2.consul/agent/client/dc/dc1/id/n"], &root.root).is_err());
}

#[test]
fn certificate_of_a_host_must_have_exactly_its_subject() {
    let [root, signer] = [(); 2].map(|()| authority());
    let issuer = signed_by(&signer, &root);
    let csr = generate_ingress_csr(GATEWAY, &[]).unwrap();
    let is_accepted = |host, subject: &[&str]| {
        let request = LeafCsr::from_pem(&csr.csr_pem).unwrap().for_host(host);
        let request = request.approve(&root.root, "dc1", NOW).unwrap();
        let leaf = certify(&signer, &request, &[&[GATEWAY][..], subject].concat());
        request.accept(&leaf, &issuer, &root.root, NOW).is_ok()
    };
    let host = Some(HostId(1));
    let own = "CN=h-0000000000000001";
    assert!(is_accepted(host, &[own]));
    assert!(!is_accepted(host, &[]));
    assert!(!is_accepted(host, &["CN=h-0000000000000002"]));
    assert!(!is_accepted(host, &[own, "O=corp"]));
    assert!(!is_accepted(None, &[own]));
}

#[test]
fn host_test_reveals_a_role_that_adds_subject_fields() {
    let [root, signer] = [(); 2].map(|()| authority());
    let issuer = signed_by(&signer, &root);
    let (_, request) = host_test_csr(&root.root, "dc1").unwrap();
    let name = format!("CN={}", request.common_name().unwrap());
    let uri = request.0.uri.as_str();
    let accept = |names: &[&str]| {
        request.accept(&certify(&signer, &request, names), &issuer, &root.root, NOW)
    };
    accept(&[uri, name.as_str()]).unwrap();
    assert_eq!(accept(&[uri, name.as_str(), "O=corp"]), Err(ExternalCaError::NotApproved));
}

#[test]
fn first_request_of_a_consul_agent_is_accepted_for_its_own_node_only() {
    let [root, signer] = [(); 2].map(|()| authority());
    let issuer = signed_by(&signer, &root);
    let is_accepted = |requested: &str, certified: &str| {
        let csr = generate_ingress_csr(requested, &["localhost".to_owned()]).unwrap();
        let request = LeafCsr::from_pem(&csr.csr_pem).unwrap();
        let request = request.approve(&root.root, "dc1", NOW).unwrap();
        request.accept(&certify(&signer, &request, &[certified]), &issuer, &root.root, NOW).is_ok()
    };
    let uri = |host: &str, node: &str| format!("spiffe://{host}/agent/client/dc/dc1/id/{node}");
    for own in [uri("unknown", "n"), uri("unknown", "n@1"), uri("c1.consul", "n~1")] {
        assert!(is_accepted(&own, &own), "{own}");
    }
    assert!(!is_accepted(&uri("c2.consul", "n"), &uri("c2.consul", "n")));
    assert!(!is_accepted(&uri("unknown", "n"), &uri("unknown", "m")));
}

#[test]
fn renewals_and_rotations_keep_cross_signed_certificates_but_no_old_signer() {
    let [old, active, mut next] = [(); 3].map(|()| authority());
    let mut root = active.root.clone();
    let link = signed_by(&active, &old);
    attach_copy(&old.root, &link, &mut root, NOW).unwrap();
    assert_eq!(signing_intermediate(&root), None);
    for _ in 0..2 {
        let signer = signed_by(&authority(), &active);
        set_signing_intermediate(&mut root, &signer, NOW).unwrap();
        assert_eq!(signing_intermediate(&root), describe_certificate(&signer).ok());
        assert_eq!(root.intermediate_certs, [signer, link.clone()]);
    }
    for foreign in [&signed_by(&next, &old), &active.root.root_cert] {
        assert!(set_signing_intermediate(&mut root, foreign, NOW).is_err());
    }
    let copy = signed_by(&next, &active);
    assert!(attach_copy(&old.root, &copy, &mut next.root, NOW).is_err());
    attach_copy(&root, &copy, &mut next.root, NOW).unwrap();
    assert_eq!(next.root.intermediate_certs, [copy, link]);
}

#[test]
fn root_under_a_corporate_root_holds_each_certificate_once() {
    let corporate = authority();
    let own = signed_by(&authority(), &corporate);
    let chain = format!("{own}{}", corporate.root.root_cert);
    let root = vault_root("c1", &format!("{own}\n{}", chain.trim_end()), NOW).unwrap();
    assert_eq!((root.root_cert, root.id), (chain, describe_certificate(&own).unwrap().id));
}

#[test]
fn root_with_a_p224_key_is_rejected() {
    let root = include_str!("../../tests/data/p224_root.pem");
    let error = vault_root("c1", root, 2_000_000_000).unwrap_err().to_string();
    assert!(error.contains("ec key of 224 bits"), "{error}");
}

proptest! {
    #[test]
    fn arbitrary_responses_are_rejected(body in "[A-Za-z0-9+/=\n]{0,200}") {
        let text = format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n");
        prop_assert!(vault_root("c1", &text, NOW).is_err() && !is_issued_by(&text, &text));
    }
}
