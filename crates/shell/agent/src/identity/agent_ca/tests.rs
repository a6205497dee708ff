//! Tests of renewal against a store that is current, outdated or of another cluster.

use std::{fs, path::Path};

use super::*;

const NAME: &str = "server.dc1.consul";
const HOUR: Duration = Duration::from_secs(3_600);

fn seconds() -> u64 {
    (now().0 / 1_000_000_000).unsigned_abs()
}

/// Opens the files of a server whose certificate of one hour is `age` seconds old.
fn open(data_dir: &Path, ca: &AgentCa, age: u64) -> (ManagedFiles, Arc<AgentCaLink>) {
    let directory = data_dir.join("agent-tls");
    let [trusted, own] = [CA_FILE, SERVER_FILE].map(|name| directory.join(name));
    fs::create_dir(&directory).unwrap();
    fs::write(&trusted, ca.trusted().to_file()).unwrap();
    let identity = agent_ca::issue_server_file(ca, None, HOUR, seconds() - age).unwrap();
    fs::write(&own, identity.expose()).unwrap();
    let hcl = format!(
        "data_dir = {data_dir:?} agent_ca {{ enabled = true cert_ttl = \"1h\" }}
         tls {{ internal_rpc {{ ca_file = {trusted:?} cert_file = {own:?} key_file = {own:?}
           verify_incoming = true verify_server_hostname = true }} }}"
    );
    let args = config::parse_args(&["-server", "-bind=127.0.0.1", "-hcl", &hcl]).unwrap();
    let (settings, _) = config::assemble(&args, &[]).unwrap();
    let (config, _) = AgentConfig::build(settings, &config::Environment::example()).unwrap();
    let tls = RpcTls::open(&config, &tls_files::TlsFiles::read(&config).unwrap()).unwrap();
    (ManagedFiles::read(&config, &tls).unwrap().unwrap(), link(&config).unwrap().unwrap())
}

#[tokio::test]
async fn outdated_or_foreign_store_never_replaces_the_credentials() {
    let old = agent_ca::create(NAME, seconds()).unwrap();
    let rotating = agent_ca::rotate(&old, HOUR, seconds()).unwrap();
    let current = AgentCa { previous: None, ..rotating.clone() };
    let foreign = AgentCa { generation: 9, ..agent_ca::create(NAME, seconds()).unwrap() };
    let data_dir = tempfile::tempdir().unwrap();
    let (mut files, link) = open(data_dir.path(), &current, 7_200);
    let expired = files.identity.clone();
    for stored in [None, Some(old), Some(foreign)] {
        assert!(
            files.renew(stored, None, &link).await.unwrap_err().contains("lacks the current CA")
        );
        assert_eq!(files.identity, expired);
    }
    files.renew(Some(rotating), None, &link).await.unwrap();
    assert_ne!(files.identity, expired);
    let saved = fs::read_to_string(files.directory.join(CA_FILE)).unwrap();
    assert_eq!(saved, current.trusted().to_file());
}

#[tokio::test]
async fn unsaved_certificate_is_used_but_holds_the_rotation() {
    let old = agent_ca::create(NAME, seconds()).unwrap();
    let new = agent_ca::rotate(&old, HOUR, seconds()).unwrap();
    let data_dir = tempfile::tempdir().unwrap();
    let (mut files, link) = open(data_dir.path(), &old, 0);
    let obstacle = files.directory.join("server.pem.new");
    fs::create_dir(&obstacle).unwrap();
    assert!(files.renew(Some(new.clone()), None, &link).await.unwrap_err().contains(SERVER_FILE));
    assert!(agent_ca::has_issued(&new, files.identity.as_ref().unwrap().expose()));
    assert_eq!(link.applied.load(Ordering::Acquire), 0);
    fs::remove_dir(obstacle).unwrap();
    files.renew(Some(new), None, &link).await.unwrap();
    assert_eq!(link.applied.load(Ordering::Acquire), 3);
}

#[tokio::test]
async fn copied_certificate_is_reissued_with_the_own_host_id() {
    let ca = agent_ca::create(NAME, seconds()).unwrap();
    let data_dir = tempfile::tempdir().unwrap();
    let (mut files, link) = open(data_dir.path(), &ca, 0);
    for host in [Some(HostId(7)), Some(HostId(8))] {
        files.renew(Some(ca.clone()), host, &link).await.unwrap();
        let saved = fs::read_to_string(files.directory.join(SERVER_FILE)).unwrap();
        assert_eq!(pki::pem_host(&saved), host);
    }
}

#[tokio::test]
async fn certificate_takes_the_host_id_and_keeps_it() {
    let old = agent_ca::create(NAME, seconds()).unwrap();
    let new = agent_ca::rotate(&old, HOUR, seconds()).unwrap();
    let data_dir = tempfile::tempdir().unwrap();
    let (mut files, link) = open(data_dir.path(), &old, 0);
    for (ca, host) in [(old, Some(HostId(7))), (new, None)] {
        files.renew(Some(ca.clone()), host, &link).await.unwrap();
        let saved = fs::read_to_string(files.directory.join(SERVER_FILE)).unwrap();
        assert!(agent_ca::has_issued(&ca, &saved));
        assert_eq!(pki::pem_host(&saved), Some(HostId(7)));
    }
}
