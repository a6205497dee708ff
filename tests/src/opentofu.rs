//! Runs OpenTofu with Consul's published provider. Both come from conda-forge.

use std::path::PathBuf;

use crate::agent::consul_command;
use crate::scratch::Scratch;
use crate::{programs, project};

const PACKAGES: [&str; 2] = ["opentofu=1.11.5", "terraform-provider-consul=2.23.0"];

/// The package installs the provider under Terraform's registry, which is not OpenTofu's default.
const PROVIDER_SOURCE: &str = r#"
terraform {
  required_providers {
    consul = { source = "registry.terraform.io/hashicorp/consul" }
  }
}
"#;

#[derive(Debug)]
pub struct OpenTofu {
    prefix: PathBuf,
}

/// Installs OpenTofu and the provider inside the project directory, unless they are there.
pub fn prepare() -> Result<OpenTofu, String> {
    let prefix = project::path("target/clients/opentofu");
    let marker = prefix.join("installed");
    let pins = PACKAGES.join("\n");
    if !std::fs::read_to_string(&marker).is_ok_and(|installed| installed == pins) {
        let _ = std::fs::remove_dir_all(&prefix);
        // The provider's package depends on Terraform, which is not needed.
        programs::install_from_conda(&prefix, &[&["--no-deps"], &PACKAGES[..]].concat())
            .map_err(|error| format!("OpenTofu cannot be installed: {error}"))?;
        std::fs::write(&marker, pins).map_err(|e| format!("{}: {e}", marker.display()))?;
    }
    Ok(OpenTofu { prefix })
}

impl OpenTofu {
    /// Makes `scratch` a working directory with this configuration, without using the network.
    pub fn init(&self, scratch: &Scratch, configuration: &str) -> Result<(), String> {
        let text = format!("{PROVIDER_SOURCE}{configuration}");
        scratch.write("main.tf", &text).map_err(|e| e.to_string())?;
        scratch.write("tofurc", "").map_err(|e| e.to_string())?;
        let plugins = format!("-plugin-dir={}", self.prefix.join("plugins").display());
        self.run(scratch, &["init", &plugins])
    }

    /// Runs a command that must exit with 0.
    pub fn run(&self, scratch: &Scratch, args: &[&str]) -> Result<(), String> {
        // The provider reads the same variables as `consul`.
        let mut tofu = consul_command(&self.prefix.join("bin/tofu"));
        tofu.args(args).args(["-no-color", "-input=false"]).current_dir(scratch.dir());
        programs::run(tofu.env("TF_CLI_CONFIG_FILE", scratch.path("tofurc")))
    }
}
