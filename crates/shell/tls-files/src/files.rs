//! Loading and validation of the certificate files named in the `tls` sections.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use config::{
    AgentConfig, BootstrapMode, TlsAuthority, TlsFile, TlsIdentity, TlsSection, TlsVersion,
};
use pki::{
    ClientCaBundle, ListenerConfigs, ListenerSettings, OperatorChain, OperatorError,
    OperatorIdentity, PeeringCertificate, TlsError,
};

use crate::validity::CertificateValidity;

/// Maximum directory depth under `ca_path`.
const MAX_DEPTH: usize = 16;

/// An error loading a file named in a `tls` section.
#[derive(Debug, thiserror::Error)]
#[error("{key}: {}: {cause}", path.display())]
pub struct TlsFileError {
    key: &'static str,
    path: PathBuf,
    cause: Cause,
}

#[derive(Debug, thiserror::Error)]
enum Cause {
    #[error("cannot be read: {0}")]
    Unreadable(io::Error),
    #[error(transparent)]
    Unusable(#[from] OperatorError),
    /// The private key does not match the certificate at this path.
    #[error("the private key does not match the certificate in {}", _0.display())]
    Mismatch(PathBuf),
    #[error("the directory contains no files")]
    Empty,
    #[error("subdirectories are nested too deeply")]
    TooDeep,
    #[error(
        "other agents cannot verify this certificate, because it is not X.509 version 3; reissue \
         it with consul tls cert create, or with a subjectAltName (openssl x509 -req -extfile)"
    )]
    ObsoleteVersion,
}

/// The certificates, keys and CAs loaded from the files named in the `tls` sections.
#[derive(Debug)]
pub struct TlsFiles {
    pub(crate) https: ListenerSettings,
    pub(crate) grpc: ListenerSettings,
    /// Unlike the other sections, this one has `client_ca` even without `verify_incoming`.
    pub internal_rpc: ListenerSettings,
    /// Validity period of each certificate file and CA setting that the operator must renew.
    pub certificates: Vec<CertificateValidity>,
    /// One-line warnings about likely mistakes.
    pub warnings: Vec<String>,
}

/// Certificates and warnings collected during loading.
#[derive(Debug, Default)]
struct LoadReport {
    certificates: Vec<CertificateValidity>,
    warnings: Vec<String>,
}

impl TlsFileError {
    /// Returns `true` if the file is unreadable or empty here. It may still be usable on the
    /// agent's machine, or by the agent's user.
    pub const fn is_unavailable(&self) -> bool {
        matches!(self.cause, Cause::Unreadable(_) | Cause::Empty)
    }
}

impl TlsFiles {
    /// Reads all configured TLS files.
    ///
    /// # Errors
    /// Fails on the first missing or unreadable file, or mismatched certificate and key.
    pub fn read(agent: &AgentConfig) -> Result<Self, TlsFileError> {
        let config = &agent.tls;
        let mut report = LoadReport::default();
        let mut read_listener = |section: &TlsSection| {
            let mut settings = read_section(section, &mut report)?;
            settings.client_ca.take_if(|_| !section.verify_incoming);
            Ok(settings)
        };
        let grpc = read_listener(&config.grpc)?;
        let https = read_listener(&config.https)?;
        let internal_rpc = read_section(&config.internal_rpc, &mut report)?;
        check_rpc_version(agent, &internal_rpc, &mut report)?;
        let LoadReport { mut certificates, warnings } = report;
        if let Some(managed) = &agent.agent_ca {
            certificates.retain(|it| !it.file.path.starts_with(&managed.directory));
        }
        Ok(Self { https, grpc, internal_rpc, certificates, warnings })
    }

    /// Builds the listeners' TLS configurations. `certificate` is the cluster's own peering
    /// certificate.
    pub fn build_listener_configs(
        &self,
        certificate: &Arc<PeeringCertificate>,
    ) -> Result<ListenerConfigs, TlsError> {
        ListenerConfigs::new(&self.https, &self.grpc, certificate)
    }
}

/// Rejects an RPC certificate of an obsolete X.509 version if it would keep a server from reaching
/// a quorum. Other agents only get a warning, because they work as long as no agent verifies them.
fn check_rpc_version(
    agent: &AgentConfig,
    loaded: &ListenerSettings,
    report: &mut LoadReport,
) -> Result<(), TlsFileError> {
    let tls = &agent.tls;
    let is_obsolete = loaded.identity.as_ref().is_some_and(OperatorIdentity::has_obsolete_version);
    let Some(files) = tls.internal_rpc.identity.as_ref().filter(|_| is_obsolete) else {
        return Ok(());
    };
    if tls.verify_outgoing && matches!(agent.raft.mode, BootstrapMode::Expect(_)) {
        return Err(file_error(&files.certificate, Cause::ObsoleteVersion));
    }
    if tls.verify_outgoing
        || tls.internal_rpc.verify_incoming
        || tls.auto_encrypt.issues_certificates
    {
        report.warn(&files.certificate, &Cause::ObsoleteVersion.to_string());
    }
    Ok(())
}

fn read_section(
    section: &TlsSection,
    report: &mut LoadReport,
) -> Result<ListenerSettings, TlsFileError> {
    let identity =
        section.identity.as_ref().map(|files| read_identity(files, report)).transpose()?;
    let authority =
        section.authority.as_ref().map(|from| read_client_authority(from, report)).transpose()?;
    if let Some(TlsAuthority::File(file) | TlsAuthority::Directory(file)) = &section.authority
        && let Some(validity) = authority.as_ref().and_then(|it| it.validity(identity.as_ref()))
    {
        report.add_certificate(CertificateValidity::of_authority(file, validity));
    }
    Ok(ListenerSettings {
        identity,
        client_ca: authority,
        tls13_only: section.min_version == TlsVersion::V1_3,
        cipher_suites: section.cipher_suites.clone(),
    })
}

fn read_identity(
    files: &TlsIdentity,
    report: &mut LoadReport,
) -> Result<OperatorIdentity, TlsFileError> {
    let TlsIdentity { certificate, key } = files;
    let chain = OperatorChain::from_pem(&read(certificate)?)
        .map_err(|cause| file_error(certificate, cause.into()))?;
    if chain.malformed_blocks > 0 {
        let problem = format!("skipped {} malformed PEM blocks", chain.malformed_blocks);
        report.warn(certificate, &problem);
    }
    report.add_certificate(CertificateValidity::new(certificate, &chain));
    chain.with_key(&read(key)?).map_err(|cause| match cause {
        OperatorError::KeyMismatch => file_error(key, Cause::Mismatch(certificate.path.clone())),
        OperatorError::Certificate(_) => file_error(certificate, cause.into()),
        cause => file_error(key, cause.into()),
    })
}

fn read_client_authority(
    from: &TlsAuthority,
    report: &mut LoadReport,
) -> Result<ClientCaBundle, TlsFileError> {
    let (setting, paths) = match from {
        TlsAuthority::File(file) => (file, vec![file.path.clone()]),
        TlsAuthority::Directory(directory) => {
            let mut paths = Vec::new();
            collect_files(directory, &directory.path, 0, &mut paths)?;
            if paths.is_empty() {
                return Err(file_error(directory, Cause::Empty));
            }
            (directory, paths)
        }
    };
    let mut authority = ClientCaBundle::new();
    for path in paths {
        let file = TlsFile { key: setting.key, path };
        let skipped =
            authority.add_pem(&read(&file)?).map_err(|cause| file_error(&file, cause.into()))?;
        if skipped > 0 {
            report.warn(
                &file,
                &format!("skipped {skipped} PEM blocks that are malformed or not usable as a CA"),
            );
        }
    }
    Ok(authority)
}

/// Collects files recursively in alphabetical order. Symlinks to directories are skipped to avoid
/// loops.
fn collect_files(
    setting: &TlsFile,
    directory: &Path,
    depth: usize,
    paths: &mut Vec<PathBuf>,
) -> Result<(), TlsFileError> {
    let unreadable = |path: &Path| {
        let key = setting.key;
        let path = path.to_path_buf();
        move |cause| TlsFileError { key, path, cause: Cause::Unreadable(cause) }
    };
    if depth > MAX_DEPTH {
        return Err(file_error(setting, Cause::TooDeep));
    }
    let mut entries = fs::read_dir(directory)
        .and_then(Iterator::collect::<io::Result<Vec<_>>>)
        .map_err(unreadable(directory))?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let path = entry.path();
        let kind = entry.file_type().map_err(unreadable(&path))?;
        if kind.is_dir() {
            collect_files(setting, &path, depth + 1, paths)?;
        } else if !kind.is_symlink() || !path.is_dir() {
            paths.push(path);
        }
    }
    Ok(())
}

fn read(file: &TlsFile) -> Result<Vec<u8>, TlsFileError> {
    fs::read(&file.path).map_err(|cause| file_error(file, Cause::Unreadable(cause)))
}

fn file_error(file: &TlsFile, cause: Cause) -> TlsFileError {
    TlsFileError { key: file.key, path: file.path.clone(), cause }
}

impl LoadReport {
    fn add_certificate(&mut self, validity: CertificateValidity) {
        if !self.certificates.contains(&validity) {
            self.certificates.push(validity);
        }
    }

    /// Records a warning about a file. Duplicates are omitted, because several sections may name
    /// the same file.
    fn warn(&mut self, file: &TlsFile, problem: &str) {
        let warning = format!("{}: {}: {problem}", file.key, file.path.display());
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(key: &'static str, path: &Path) -> TlsFile {
        TlsFile { key, path: path.to_path_buf() }
    }

    #[test]
    fn missing_or_invalid_file_error_names_the_setting() {
        let folder = tempfile::tempdir().unwrap();
        let missing = folder.path().join("missing.pem");
        let junk = folder.path().join("junk.pem");
        fs::write(&junk, "junk").unwrap();
        let error = |path: &Path| {
            let from = TlsAuthority::File(file("tls.https.ca_file", path));
            read_client_authority(&from, &mut LoadReport::default()).unwrap_err().to_string()
        };
        let setting = |path: &Path| format!("tls.https.ca_file: {}: ", path.display());
        assert_eq!(
            error(&missing),
            setting(&missing) + "cannot be read: No such file or directory (os error 2)"
        );
        assert_eq!(
            error(&junk),
            setting(&junk) + "no certificate found: expected PEM with a CERTIFICATE block"
        );
    }

    #[test]
    fn ca_path_is_recursive_and_must_not_be_empty() {
        let folder = tempfile::tempdir().unwrap();
        let setting = file("tls.https.ca_path", folder.path());
        let authority = TlsAuthority::Directory(setting.clone());
        let error =
            read_client_authority(&authority, &mut LoadReport::default()).unwrap_err().to_string();
        assert!(error.ends_with("the directory contains no files"), "{error}");
        let root = |at| {
            let root = pki::new_root(
                "11111111-1111-1111-1111-111111111111",
                &model::connect::CaSettings::default(),
                at,
            )
            .unwrap();
            root.root.root_cert
        };
        fs::create_dir(folder.path().join("below")).unwrap();
        std::os::unix::fs::symlink(folder.path(), folder.path().join("below/circle")).unwrap();
        fs::write(folder.path().join("below/one.pem"), root(1)).unwrap();
        fs::write(folder.path().join("two.pem"), root(2)).unwrap();
        let mut paths = Vec::new();
        collect_files(&setting, folder.path(), 0, &mut paths).unwrap();
        let names: Vec<_> = paths.iter().filter_map(|path| path.file_name()).collect();
        assert_eq!(names, ["one.pem", "two.pem"]);
        assert!(!read_client_authority(&authority, &mut LoadReport::default()).unwrap().is_empty());
    }

    #[test]
    fn version_1_certificate_stops_only_a_server_that_needs_other_servers() {
        let pem = project::path("crates/shell/pki/tests/data/version-1.pem");
        let read = |servers: u32, verifies: bool| {
            let hcl = format!(
                "server = true bootstrap_expect = {servers} tls {{ defaults {{ ca_file = {pem:?} \
                 cert_file = {pem:?} key_file = {pem:?} verify_outgoing = {verifies} }} }}"
            );
            let args = config::parse_args(&["-data-dir=/d", "-bind=127.0.0.1", "-hcl", &hcl]);
            let (settings, _) = config::assemble(&args.unwrap(), &[]).unwrap();
            TlsFiles::read(
                &AgentConfig::build(settings, &config::Environment::example()).unwrap().0,
            )
        };
        assert!(read(3, true).unwrap_err().to_string().contains("not X.509 version 3; reissue"));
        assert!(read(1, true).unwrap().warnings[0].contains("not X.509 version 3"));
        assert!(read(3, false).unwrap().warnings.is_empty());
    }
}
