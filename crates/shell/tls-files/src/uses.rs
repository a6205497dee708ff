//! The requirements that each certificate must meet for the connections on which it is presented.

use std::mem::discriminant;

use config::{AgentConfig, BootstrapMode, TlsFile, TlsSection};
use model::Timestamp;
use pki::{Defect, ListenerSettings, OperatorIdentity, Requirements};

use crate::files::TlsFiles;

/// The certificates that an agent presents.
#[derive(Clone, Debug)]
pub struct CertificateUses {
    /// The uses for RPC, HTTPS and gRPC, in this order.
    uses: [Option<Use>; 3],
    command: String,
    /// `true` if other servers, which have the same CAs, must accept the RPC certificate.
    has_other_servers: bool,
}

#[derive(Clone, Debug)]
struct Use {
    file: TlsFile,
    identity: OperatorIdentity,
    required: Requirements,
}

/// A certificate that loads, but that the other end of a connection would reject.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{}: {}: the certificate {defect}; {} `{command}`",
    file.key, file.path.display(), self.remedy()
)]
pub struct CertificateProblem {
    pub file: TlsFile,
    pub defect: Defect,
    /// The command that issues a replacement.
    pub command: String,
    /// `false` if the other end may trust a CA that this agent does not.
    pub is_conclusive: bool,
}

impl CertificateProblem {
    /// Returns the advice that precedes the command.
    pub const fn remedy(&self) -> &'static str {
        match self.defect {
            Defect::UnknownIssuer(_) => {
                "append its intermediate CAs to the file, add its CA to ca_file on every agent, or \
                 replace it using the cluster's CA and"
            }
            Defect::NotYetValid(_) => "correct the clock, or replace it using",
            _ => "replace it using",
        }
    }

    /// Returns `true` if the expiry warnings report the problem too.
    pub const fn is_about_validity(&self) -> bool {
        matches!(self.defect, Defect::Expired(_) | Defect::NotYetValid(_))
    }
}

impl CertificateUses {
    /// `files` were read for `config`. `startup` supplies the settings that no reload changes.
    pub fn new(files: &TlsFiles, config: &AgentConfig, startup: &AgentConfig) -> Self {
        let tls = &config.tls;
        let is_server = startup.server;
        let domain = startup.dns.domain.trim_end_matches('.');
        let name = format!("server.{}.{domain}", startup.node.datacenter);
        let command = pki::issue_command(&name, is_server);
        let of = |section: &TlsSection, loaded: &ListenerSettings, required| {
            let file = section.identity.as_ref()?.certificate.clone();
            Some(Use { file, identity: loaded.identity.clone()?, required })
        };
        let is_mutual = tls.internal_rpc.verify_incoming;
        let required = Requirements {
            authority: files.internal_rpc.client_ca.clone(),
            name: (is_server && tls.verify_server_hostname).then_some(name),
            server_auth: is_server,
            client_auth: is_mutual || !is_server,
        };
        let rpc = of(&tls.internal_rpc, &files.internal_rpc, required).filter(|it| {
            // Skip a certificate of the agent CA: the agent replaces an expired or outdated one as
            // soon as it runs.
            if config.agent_ca.is_some() {
                return false;
            }
            if is_server {
                return tls.verify_outgoing || tls.auto_encrypt.issues_certificates;
            }
            // A client agent's certificate in `tls.defaults` may be meant only for HTTPS.
            let is_for_rpc = is_mutual || it.file.key.starts_with("tls.internal_rpc");
            is_for_rpc && tls.verify_outgoing && !startup.tls.auto_encrypt.tls
        });
        // Check neither the CA nor the name of the HTTPS and gRPC certificates, because the CAs and
        // names that API clients expect are unknown. `ca_file` only verifies the clients.
        let listener = || Requirements { server_auth: true, ..Requirements::default() };
        let https = startup.ports.https.and_then(|_| of(&tls.https, &files.https, listener()));
        let grpc = startup.ports.grpc_tls.and_then(|_| of(&tls.grpc, &files.grpc, listener()));
        let joins = matches!(startup.raft.mode, BootstrapMode::Expect(_) | BootstrapMode::Join);
        Self { uses: [rpc, https, grpc], command, has_other_servers: is_server && joins }
    }

    /// Checks each certificate's name, chain, validity and key usage.
    pub fn problems(&self, now: Timestamp) -> Vec<CertificateProblem> {
        let mut problems = Vec::new();
        for problem in self.uses.iter().flat_map(|it| self.check(it.as_ref(), now)) {
            if !problems.contains(&problem) {
                problems.push(problem);
            }
        }
        problems
    }

    /// Checks that a reload may replace these certificates with `next`.
    ///
    /// # Errors
    /// Fails if a certificate of `next` has a kind of problem that the one it replaces does not
    /// have. An agent that already runs with a problem can therefore still reload its other
    /// settings, and renew that certificate.
    pub fn check_reload(&self, next: &Self, now: Timestamp) -> Result<(), Box<CertificateProblem>> {
        for (old, new) in self.uses.iter().zip(&next.uses) {
            let known = self.check(old.as_ref(), now);
            for problem in next.check(new.as_ref(), now) {
                let kind = discriminant(&problem.defect);
                if known.iter().all(|it| discriminant(&it.defect) != kind) {
                    return Err(Box::new(problem));
                }
            }
        }
        Ok(())
    }

    fn check(&self, one: Option<&Use>, now: Timestamp) -> Vec<CertificateProblem> {
        let Some(Use { file, identity, required }) = one else { return Vec::new() };
        let problem = |defect| CertificateProblem {
            file: file.clone(),
            is_conclusive: self.has_other_servers || !matches!(defect, Defect::UnknownIssuer(_)),
            defect,
            command: self.command.clone(),
        };
        identity.defects(required, now).into_iter().map(problem).collect()
    }
}
