//! Runs `dig` against a loopback server and parses its output.

use std::process::{Command, Stdio};

/// A parsed DNS response. Each record is one `name ttl class type data` line. All record sections
/// except `question` are sorted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reply {
    /// Response code, such as `NOERROR` or `NXDOMAIN`.
    pub status: String,
    /// Header flags in wire order, such as `qr aa rd`.
    pub flags: String,
    /// OPT record (`version: 0, flags:; udp: 1232`) and client subnet, or empty if absent.
    pub edns: String,
    /// Extended DNS error (RFC 8914) including its code, or empty if absent.
    pub extended_error: String,
    pub question: Vec<String>,
    pub answer: Vec<String>,
    pub authority: Vec<String>,
    /// The additional section without the OPT record.
    pub additional: Vec<String>,
    /// Message size, in bytes.
    pub size: usize,
}

/// Returns `true` if `dig` is installed.
fn is_installed() -> bool {
    let version = Command::new("dig").arg("-v").stdin(Stdio::null()).output();
    version.is_ok_and(|output| output.status.success())
}

/// Installs `dig` if it is missing and the tests run as root on Debian. If `dig` is still missing,
/// the error explains how to install it.
pub fn prepare() -> Result<(), String> {
    if !is_installed() {
        crate::programs::install_as_root(&["dnsutils"])?;
    }
    let missing = "some DNS tests need dig: on Debian, apt-get install dnsutils";
    is_installed().then_some(()).ok_or_else(|| missing.to_owned())
}

/// Queries the loopback server on `port`. `question` holds dig's arguments, such as
/// `web.service.consul SRV +tcp`. Fails if there is no response, and skips the calling test
/// without `dig`.
pub fn query(port: u16, question: &str) -> Result<Reply, String> {
    crate::prerequisite::program("dig");
    let port = port.to_string();
    let output = Command::new("dig")
        // `-r` ignores the user's ~/.digrc.
        .args(["-r", "@127.0.0.1", "-p", &port, "+time=30", "+tries=2"])
        .args(question.split_whitespace())
        .stdin(Stdio::null())
        .output()
        .map_err(|e| format!("cannot start dig: {e}"))?;
    Reply::parse(&String::from_utf8_lossy(&output.stdout))
        .map_err(|error| format!("dig -p {port} {question}: {error}"))
}

impl Reply {
    /// Parses dig's output.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut reply = Self::default();
        let mut section: Option<&str> = None;
        for line in text.lines() {
            if let Some((_, rest)) = line.split_once(", status: ") {
                reply.status = rest.split(',').next().unwrap_or_default().to_owned();
            } else if let Some(rest) = line.strip_prefix(";; flags: ") {
                reply.flags = rest.split(';').next().unwrap_or_default().to_owned();
            } else if let Some(rest) = line.strip_prefix("; EDNS: ") {
                reply.edns = rest.to_owned();
            } else if let Some(rest) = line.strip_prefix("; EDE: ") {
                reply.extended_error = rest.to_owned();
            } else if let Some(rest) = line.strip_prefix("; CLIENT-SUBNET: ") {
                reply.edns += &format!(" subnet: {rest}");
            } else if let Some(rest) = line.strip_prefix(";; MSG SIZE  rcvd: ") {
                reply.size = rest
                    .trim()
                    .parse()
                    .map_err(|_| format!("invalid message size in dig output: {line}"))?;
            } else if let Some(name) = line.strip_prefix(";; ") {
                section = name.strip_suffix(" SECTION:");
            } else if let Some(section) = section
                && !line.trim().is_empty()
            {
                reply.section_mut(section)?.push(normalize_record(line));
            }
        }
        for section in [&mut reply.answer, &mut reply.authority, &mut reply.additional] {
            section.sort();
        }
        if reply.status.is_empty() { Err("no response".to_owned()) } else { Ok(reply) }
    }

    fn section_mut(&mut self, name: &str) -> Result<&mut Vec<String>, String> {
        Ok(match name {
            "QUESTION" => &mut self.question,
            "ANSWER" => &mut self.answer,
            "AUTHORITY" => &mut self.authority,
            "ADDITIONAL" => &mut self.additional,
            other => return Err(format!("unknown section in dig output: {other}")),
        })
    }
}

/// Collapses a record's whitespace and masks the SOA serial, which is a timestamp.
pub fn normalize_record(line: &str) -> String {
    let mut words: Vec<&str> = line.trim_start_matches(';').split_whitespace().collect();
    if let [_name, _ttl, _class, "SOA", _server, _mailbox, serial, ..] = words.as_mut_slice() {
        *serial = "SERIAL";
    }
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIG_OUTPUT: &str = "\n; <<>> DiG 9.18 <<>> x\n;; Got answer:\n\
        ;; ->>HEADER<<- opcode: QUERY, status: NXDOMAIN, id: 46799\n\
        ;; flags: qr aa rd; QUERY: 1, ANSWER: 2, AUTHORITY: 1, ADDITIONAL: 1\n\
        ;; WARNING: recursion requested but not available\n\n;; OPT PSEUDOSECTION:\n\
        ; EDNS: version: 0, flags:; udp: 1232\n; CLIENT-SUBNET: 192.0.2.0/24/0\n\
        ;; QUESTION SECTION:\n;a.consul.\t\tIN SRV\n\n;; ANSWER SECTION:\n\
        b.consul.\t0 IN\tA 10.0.0.1\na.consul.\t0 IN\tSRV 1 1 9001 b.consul.\n\n;; AUTHORITY SECTION:\n\
        consul. 0 IN SOA ns.consul. hostmaster.consul. 1763845589 3600 600 86400 0\n\n\
        ;; Query time: 0 msec\n;; SERVER: 127.0.0.1#8600\n;; MSG SIZE  rcvd: 117\n";

    #[test]
    fn parses_dig_output_and_fails_without_response() {
        let reply = Reply::parse(DIG_OUTPUT).unwrap();
        assert_eq!((reply.status.as_str(), reply.flags.as_str()), ("NXDOMAIN", "qr aa rd"));
        assert_eq!(reply.edns, "version: 0, flags:; udp: 1232 subnet: 192.0.2.0/24/0");
        assert_eq!(reply.question, ["a.consul. IN SRV"]);
        assert_eq!(
            reply.answer,
            ["a.consul. 0 IN SRV 1 1 9001 b.consul.", "b.consul. 0 IN A 10.0.0.1"]
        );
        let soa = "consul. 0 IN SOA ns.consul. hostmaster.consul. SERIAL 3600 600 86400 0";
        assert_eq!(reply.authority, [soa]);
        assert_eq!((reply.additional.len(), reply.size), (0, 117));
        assert!(Reply::parse(";; communications error to 127.0.0.1#1: refused\n").is_err());
    }
}
