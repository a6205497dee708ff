//! An answer before truncation to the transport's size limit.

use crate::Record;

/// Response code (RFC 6895 section 2.3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rcode {
    NoError,
    FormErr,
    ServFail,
    NxDomain,
    NotImp,
    Refused,
    /// Unsupported EDNS version. Requires an OPT record.
    BadVers,
}

impl Rcode {
    /// Returns the numeric code. Bits above the lowest four are carried in the OPT record.
    pub const fn number(self) -> u16 {
        match self {
            Self::NoError => 0,
            Self::FormErr => 1,
            Self::ServFail => 2,
            Self::NxDomain => 3,
            Self::NotImp => 4,
            Self::Refused => 5,
            Self::BadVers => 16,
        }
    }
}

/// The untruncated records and flags of an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Draft {
    pub rcode: Rcode,
    /// The AA flag: the name is in a served zone.
    pub authoritative: bool,
    /// The answer section.
    pub answers: Vec<Record>,
    /// The authority section: NS records, or the SOA of a negative answer.
    pub authorities: Vec<Record>,
    /// The additional section.
    pub additionals: Vec<Record>,
    /// `true` if the answer may differ between clients, for example by subnet.
    pub client_specific: bool,
    /// Human-readable hint about a failure, sent to EDNS clients as an Extended DNS Error (RFC
    /// 8914).
    pub hint: Option<String>,
}

impl Draft {
    /// Creates an empty authoritative answer.
    pub const fn new(rcode: Rcode) -> Self {
        Self {
            rcode,
            authoritative: true,
            answers: Vec::new(),
            authorities: Vec::new(),
            additionals: Vec::new(),
            client_specific: false,
            hint: None,
        }
    }

    /// Creates an empty non-authoritative answer.
    pub fn non_authoritative(rcode: Rcode) -> Self {
        Self { authoritative: false, ..Self::new(rcode) }
    }
}
