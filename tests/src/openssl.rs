//! Provides `openssl`, which verifies certificates independently in the tests of `pki`.

use crate::programs;

/// Installs `openssl` if it is missing and the tests run as root on Debian.
pub fn require() -> Result<(), String> {
    if !programs::is_installed("openssl") {
        programs::install_as_root(&["openssl"])?;
    }
    let missing = "the certificate tests need openssl: on Debian, apt-get install openssl";
    programs::is_installed("openssl").then_some(()).ok_or_else(|| missing.to_owned())
}
