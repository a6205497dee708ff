//! Reads the architecture, library requirements and code size from an ELF binary.

use std::collections::BTreeMap;

use elf::endian::AnyEndian;
use elf::{ElfBytes, abi};

/// The oldest glibc on which a release must run: that of Amazon Linux 2.
const OLDEST_GLIBC: &[u32] = &[2, 26];

/// The platform requirements of a Linux executable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Executable {
    /// Architecture, as printed by `uname -m`.
    pub(super) machine: &'static str,
    pub(super) debian_architecture: &'static str,
    /// Highest required version of each symbol family, such as `GLIBC` with `[2, 34]`.
    pub(super) symbol_versions: BTreeMap<String, Vec<u32>>,
}

impl Executable {
    pub(super) fn read(bytes: &[u8]) -> Result<Self, String> {
        let invalid = |e| format!("not a Linux executable: {e}");
        let file = ElfBytes::<AnyEndian>::minimal_parse(bytes).map_err(invalid)?;
        let (machine, debian_architecture) = match file.ehdr.e_machine {
            abi::EM_X86_64 => ("x86_64", "amd64"),
            abi::EM_AARCH64 => ("aarch64", "arm64"),
            other => {
                return Err(format!("built for the unsupported ELF machine type {other}"));
            }
        };
        let mut symbol_versions = BTreeMap::new();
        let symbols = file.dynamic_symbol_table().map_err(invalid)?;
        if let (Some((symbols, _)), Some(versions)) =
            (symbols, file.symbol_version_table().map_err(invalid)?)
        {
            for index in 0..symbols.len() {
                let needed = versions.get_requirement(index).map_err(invalid)?;
                let Some((family, version)) =
                    needed.and_then(|needed| parse_symbol_version(needed.name))
                else {
                    continue;
                };
                let highest: &mut Vec<u32> = symbol_versions.entry(family).or_default();
                *highest = version.max(std::mem::take(highest));
            }
        }
        Ok(Self { machine, debian_architecture, symbol_versions })
    }

    pub(super) fn glibc_version(&self) -> Option<String> {
        Some(format_version(self.symbol_versions.get("GLIBC")?))
    }

    pub(super) fn is_portable(&self) -> bool {
        self.symbol_versions.get("GLIBC").is_none_or(|version| version.as_slice() <= OLDEST_GLIBC)
    }

    /// Returns the Debian packages that provide the required libraries.
    pub(super) fn debian_packages(&self) -> Result<Vec<String>, String> {
        let package = |(family, version): (&String, &Vec<u32>)| match family.as_str() {
            "GLIBC" => Ok(format!("libc6 (>= {})", format_version(version))),
            "GCC" => Ok("libgcc-s1".to_owned()),
            other => Err(format!("the binary needs {other}, for which no Debian package is known")),
        };
        self.symbol_versions.iter().map(package).collect()
    }
}

/// Returns the size of the `.text` section, in bytes.
pub(super) fn code_size(bytes: &[u8]) -> Option<u64> {
    let file = ElfBytes::<AnyEndian>::minimal_parse(bytes).ok()?;
    Some(file.section_header_by_name(".text").ok()??.sh_size)
}

fn format_version(numbers: &[u32]) -> String {
    numbers.iter().map(u32::to_string).collect::<Vec<_>>().join(".")
}

/// Splits a symbol version such as `GLIBC_2.34` into family and numbers.
fn parse_symbol_version(name: &str) -> Option<(String, Vec<u32>)> {
    let (family, numbers) = name.rsplit_once('_')?;
    let numbers = numbers.split('.').map(|number| number.parse().ok()).collect::<Option<_>>()?;
    Some((family.to_owned(), numbers))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn reads_architecture_and_libc_version() {
        let executable = std::fs::read(std::env::current_exe().unwrap()).unwrap();
        assert!((100_000..executable.len() as u64).contains(&code_size(&executable).unwrap()));
        let executable = Executable::read(&executable).unwrap();
        assert_eq!(executable.machine, std::env::consts::ARCH);
        if cfg!(target_env = "gnu") {
            let packages = executable.debian_packages().unwrap();
            assert!(packages.iter().any(|name| name.starts_with("libc6 (>= 2.")), "{packages:?}");
        }
    }

    #[test]
    fn rejects_non_elf_files() {
        for bytes in [&b""[..], b"#!/bin/sh\n", b"\x7fELF", &[0; 100]] {
            assert!(Executable::read(bytes).unwrap_err().contains("not a Linux executable"));
        }
    }

    #[test]
    fn versions_are_compared_by_number() {
        let (family, newer) = parse_symbol_version("GLIBC_2.34").unwrap();
        assert_eq!(family, "GLIBC");
        assert!(newer > parse_symbol_version("GLIBC_2.4").unwrap().1);
        assert_eq!(parse_symbol_version("GLIBC_PRIVATE"), None);
        let symbol_versions =
            BTreeMap::from([("GCC".to_owned(), vec![4, 2, 0]), ("X".to_owned(), vec![1])]);
        let unknown =
            Executable { machine: "x86_64", debian_architecture: "amd64", symbol_versions };
        assert!(unknown.debian_packages().unwrap_err().contains("needs X"));
    }
}
