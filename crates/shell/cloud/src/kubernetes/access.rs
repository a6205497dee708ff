//! The address of the Kubernetes API and the credentials for it, from a kubeconfig file or from the
//! pod's service account.

use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::{Engine, engine::general_purpose::STANDARD};
use rustls::ClientConfig;
use yaml_rust2::{Yaml, YamlLoader};

use crate::environment::Environment;
use crate::tls::tls_config;

pub(super) struct Access {
    pub(super) server: String,
    /// The kubeconfig's `tls-server-name`.
    pub(super) server_name: Option<String>,
    /// Value of the `Authorization` header.
    pub(super) authorization: Option<String>,
    /// `None` for an `http://` server.
    pub(super) tls: Option<Arc<ClientConfig>>,
}

impl Access {
    /// Uses the first of: the `kubeconfig` argument, `KUBECONFIG`, `~/.kube/config` if it exists,
    /// and the service account. Files are read on every call, because tokens are rotated.
    pub(super) fn load(argument: Option<&str>, environment: &Environment) -> Result<Self, String> {
        let from_variable = || environment.variable("KUBECONFIG")?.split(':').next();
        let home = environment.variable("HOME").map(|home| Path::new(home).join(".kube/config"));
        let named = argument.or_else(from_variable).map(PathBuf::from);
        let Some(path) = named.or_else(|| home.filter(|path| path.exists())) else {
            return Self::in_cluster(environment);
        };
        let directory = path.parent().unwrap_or_else(|| Path::new(""));
        Self::from_kubeconfig(&environment.read(&path)?, directory, environment)
            .map_err(|error| format!("kubeconfig {}: {error}", path.display()))
    }

    fn in_cluster(environment: &Environment) -> Result<Self, String> {
        let host = environment.variable("KUBERNETES_SERVICE_HOST").ok_or(
            "there is no kubeconfig file and the agent does not run in a pod; set kubeconfig=",
        )?;
        let port = environment.variable("KUBERNETES_SERVICE_PORT").unwrap_or("443");
        let server = match host.parse::<Ipv6Addr>() {
            Ok(_) => format!("https://[{host}]:{port}"),
            Err(_) => format!("https://{host}:{port}"),
        };
        let read = |name| environment.read(environment.service_account.join(name));
        let authorization = Some(format!("Bearer {}", read("token")?.trim()));
        let tls = tls_config(Some(read("ca.crt")?), None, false)?;
        Ok(Self { server, server_name: None, authorization, tls: Some(tls) })
    }

    /// Reads the current context. Relative paths start at `directory`.
    fn from_kubeconfig(
        text: &str,
        directory: &Path,
        environment: &Environment,
    ) -> Result<Self, String> {
        // The parser's message is omitted, because it can quote a credential.
        let documents = YamlLoader::load_from_str(text)
            .map_err(|error| format!("invalid YAML in line {}", error.marker().line()))?;
        let root = documents.first().ok_or("the file is empty")?;
        let context = named(root, "context", &root["current-context"])
            .ok_or("current-context does not name a context")?;
        let cluster =
            named(root, "cluster", &context["cluster"]).ok_or("the context has no cluster")?;
        let user = named(root, "user", &context["user"]).unwrap_or(&Yaml::BadValue);
        let server = cluster["server"].as_str().ok_or("the cluster has no server")?.to_owned();
        let file = |path: &Yaml| {
            path.as_str().map(|path| environment.read(directory.join(path))).transpose()
        };
        let pem = |section: &Yaml, key: &str| match section[&*format!("{key}-data")].as_str() {
            Some(data) => match STANDARD.decode(data.trim()) {
                Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
                Err(_) => Err(format!("{key}-data is not base64")),
            },
            None => file(&section[key]),
        };
        let token = file(&user["tokenFile"])?.or_else(|| user["token"].as_str().map(Into::into));
        let identity = pem(user, "client-certificate")?.zip(pem(user, "client-key")?);
        let has_plugin = ["exec", "auth-provider"].iter().any(|key| user[*key].is_hash());
        if has_plugin && token.is_none() && identity.is_none() {
            let text = "credential plugins (exec, auth-provider) are not supported; give the \
                        user a token, a tokenFile or a client certificate";
            return Err(text.to_owned());
        }
        let skip_verify = cluster["insecure-skip-tls-verify"].as_bool() == Some(true);
        let tls = if server.starts_with("http://") {
            None
        } else {
            Some(tls_config(pem(cluster, "certificate-authority")?, identity, skip_verify)?)
        };
        let authorization = token.map(|token| format!("Bearer {}", token.trim()));
        let server_name = cluster["tls-server-name"].as_str().filter(|name| !name.is_empty());
        Ok(Self { server, server_name: server_name.map(str::to_owned), authorization, tls })
    }
}

/// Looks up an entry such as `users: [{name: NAME, user: ...}]`.
fn named<'y>(root: &'y Yaml, kind: &str, name: &Yaml) -> Option<&'y Yaml> {
    let entries = root.as_hash()?.get(&Yaml::String(format!("{kind}s")))?.as_vec()?;
    let entry = entries.iter().find(|entry| !name.is_badvalue() && entry["name"] == *name)?;
    entry.as_hash()?.get(&Yaml::String(kind.to_owned()))
}
