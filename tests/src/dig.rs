//! `dig`, run against a server on loopback, and what it printed.

use std::process::{Command, Stdio};

/// What an answer says; each record is one line `name ttl class type data`, sections are sorted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reply {
    /// `NOERROR`, `NXDOMAIN`, …
    pub status: String,
    /// `qr aa rd`, in the order of the header.
    pub flags: String,
    /// The OPT record: `version: 0, flags:; udp: 1232`, and the client's subnet; empty without one.
    pub edns: String,
    /// The extended error (RFC 8914), with its number; empty without one.
    pub hint: String,
    /// The question section.
    pub question: Vec<String>,
    /// The answer section.
    pub answer: Vec<String>,
    /// The authority section.
    pub authority: Vec<String>,
    /// The additional section without the OPT record.
    pub additional: Vec<String>,
    /// Bytes of the message.
    pub size: usize,
}

/// Whether there is a `dig` on this machine.
pub fn is_present() -> bool {
    let version = Command::new("dig").arg("-v").stdin(Stdio::null()).output();
    version.is_ok_and(|output| output.status.success())
}

/// Installs `dig` where we may. The error says how to get it.
pub fn prepare() -> Result<(), String> {
    if !is_present() {
        crate::programs::install_as_root(&["dnsutils"])?;
    }
    let missing = "some DNS tests need dig: on Debian, apt-get install dnsutils";
    is_present().then_some(()).ok_or_else(|| missing.to_owned())
}

/// Asks the server on a port of the loopback address. `question` is what follows on dig's command
/// line, such as `web.service.consul SRV +tcp`. An error means that there was no answer.
pub fn ask(port: u16, question: &str) -> Result<Reply, String> {
    let port = port.to_string();
    let output = Command::new("dig")
        // Not the caller's ~/.digrc.
        .args(["-r", "@127.0.0.1", "-p", &port, "+time=30", "+tries=2"])
        .args(question.split_whitespace())
        .stdin(Stdio::null())
        .output()
        .map_err(|e| format!("cannot start dig: {e}"))?;
    Reply::read(&String::from_utf8_lossy(&output.stdout))
        .map_err(|why| format!("dig -p {port} {question}: {why}"))
}

impl Reply {
    /// Reads what dig prints.
    pub fn read(text: &str) -> Result<Self, String> {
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
                reply.hint = rest.to_owned();
            } else if let Some(rest) = line.strip_prefix("; CLIENT-SUBNET: ") {
                reply.edns += &format!(" subnet: {rest}");
            } else if let Some(rest) = line.strip_prefix(";; MSG SIZE  rcvd: ") {
                reply.size = rest.trim().parse().map_err(|_| format!("dig printed {line}"))?;
            } else if let Some(name) = line.strip_prefix(";; ") {
                section = name.strip_suffix(" SECTION:");
            } else if let Some(section) = section
                && !line.trim().is_empty()
            {
                reply.section(section)?.push(record(line));
            }
        }
        for section in [&mut reply.answer, &mut reply.authority, &mut reply.additional] {
            section.sort();
        }
        if reply.status.is_empty() { Err("no answer".to_owned()) } else { Ok(reply) }
    }

    fn section(&mut self, name: &str) -> Result<&mut Vec<String>, String> {
        Ok(match name {
            "QUESTION" => &mut self.question,
            "ANSWER" => &mut self.answer,
            "AUTHORITY" => &mut self.authority,
            "ADDITIONAL" => &mut self.additional,
            other => return Err(format!("dig printed a section {other}")),
        })
    }
}

/// One record, its words separated by single spaces; the serial number of an SOA record is the time
/// it was made.
pub fn record(line: &str) -> String {
    let mut words: Vec<&str> = line.trim_start_matches(';').split_whitespace().collect();
    if let [_name, _ttl, _class, "SOA", _server, _mailbox, serial, ..] = words.as_mut_slice() {
        *serial = "SERIAL";
    }
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRINTED: &str = "\n; <<>> DiG 9.18 <<>> x\n;; Got answer:\n\
        ;; ->>HEADER<<- opcode: QUERY, status: NXDOMAIN, id: 46799\n\
        ;; flags: qr aa rd; QUERY: 1, ANSWER: 2, AUTHORITY: 1, ADDITIONAL: 1\n\
        ;; WARNING: recursion requested but not available\n\n;; OPT PSEUDOSECTION:\n\
        ; EDNS: version: 0, flags:; udp: 1232\n; CLIENT-SUBNET: 192.0.2.0/24/0\n\
        ;; QUESTION SECTION:\n;a.consul.\t\tIN SRV\n\n;; ANSWER SECTION:\n\
        b.consul.\t0 IN\tA 10.0.0.1\na.consul.\t0 IN\tSRV 1 1 9001 b.consul.\n\n;; AUTHORITY SECTION:\n\
        consul. 0 IN SOA ns.consul. hostmaster.consul. 1763845589 3600 600 86400 0\n\n\
        ;; Query time: 0 msec\n;; SERVER: 127.0.0.1#8600\n;; MSG SIZE  rcvd: 117\n";

    #[test]
    fn what_dig_prints_is_read_and_no_answer_is_an_error() {
        let reply = Reply::read(PRINTED).unwrap();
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
        assert!(Reply::read(";; communications error to 127.0.0.1#1: refused\n").is_err());
    }
}
