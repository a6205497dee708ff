//! Keyring operations, which travel as internal queries.

use std::collections::BTreeMap;

use model::{
    GossipKey, Keyring, Str,
    keyring::{KeyError, MAX_KEYS},
};

use crate::codec::{
    DecodeError,
    msgpack::{Reader, Writer},
};

const REQUEST: u8 = 7;
const RESPONSE: u8 = 8;

const LIST: &str = "_serf_list-keys";
const INSTALL: &str = "_serf_install-key";
const USE: &str = "_serf_use-key";
const REMOVE: &str = "_serf_remove-key";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyOperation {
    List,
    Install(GossipKey),
    /// Makes an installed key the primary key.
    Use(GossipKey),
    Remove(GossipKey),
}

impl KeyOperation {
    pub(crate) fn is_key_query(name: &str) -> bool {
        [LIST, INSTALL, USE, REMOVE].contains(&name)
    }

    /// Returns the name and the payload of the query.
    pub fn to_query(&self) -> (&'static str, Vec<u8>) {
        let (name, key) = match self {
            Self::List => (LIST, &[][..]),
            Self::Install(key) => (INSTALL, key.expose_bytes()),
            Self::Use(key) => (USE, key.expose_bytes()),
            Self::Remove(key) => (REMOVE, key.expose_bytes()),
        };
        (name, Writer::message(REQUEST).map(1).bytes("Key", key).finish())
    }

    /// Parses a key query. The error is the message for the response.
    pub fn from_query(name: &str, payload: &[u8]) -> Result<Self, String> {
        let operation = match name {
            LIST => return Ok(Self::List),
            INSTALL => Self::Install,
            USE => Self::Use,
            REMOVE => Self::Remove,
            _ => return Err("unknown keyring operation".to_owned()),
        };
        let mut reader = Reader::new(payload.get(1..).unwrap_or_default());
        let key = reader.fields().and_then(|fields| fields.bytes("Key"));
        let key = key.map_err(|error| error.to_string())?;
        GossipKey::from_bytes(key.to_vec()).map(operation).map_err(|error| error.to_string())
    }

    /// Returns the keyring after the operation. The error is the message for the response.
    pub fn apply(&self, keyring: &Keyring) -> Result<Keyring, String> {
        let mut keyring = keyring.clone();
        let result = match self {
            Self::List if keyring.keys().is_empty() => {
                return Err("Keyring is empty (encryption not enabled)".to_owned());
            }
            _ if keyring.keys().is_empty() => {
                return Err("No keyring to modify (encryption not enabled)".to_owned());
            }
            Self::List => Ok(()),
            Self::Install(key) if keyring.keys().len() >= MAX_KEYS => {
                if !keyring.keys().contains(key) {
                    return Err(format!("the keyring holds {MAX_KEYS} keys; remove one first"));
                }
                Ok(())
            }
            Self::Install(key) => {
                keyring.install(key.clone());
                Ok(())
            }
            Self::Use(key) => keyring.set_primary(key),
            Self::Remove(key) => keyring.remove(key),
        };
        result.map(|()| keyring).map_err(|error| error.to_string())
    }
}

/// One member's response to a key query.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyResponse {
    pub succeeded: bool,
    pub message: String,
    pub keys: Vec<GossipKey>,
    pub primary: Option<GossipKey>,
    /// Digests of the installed keys that `keys` omits, in their order. Consul ignores them.
    pub digests: Vec<String>,
}

impl KeyResponse {
    pub fn success(operation: &KeyOperation, keyring: &Keyring) -> Self {
        let keys = if *operation == KeyOperation::List { keyring.keys() } else { &[] };
        let primary = keys.first().cloned();
        let keys = keys.iter().take(MAX_KEYS).cloned().collect();
        Self { succeeded: true, message: String::new(), keys, primary, digests: Vec::new() }
    }

    /// Lists the keys as digests, because a removed host could otherwise ask for the key that is
    /// about to replace its own. With `names_primary`, which requires that the response is
    /// encrypted with that key and never relayed, agents that know no digests see the primary key.
    pub fn concealing(keyring: &Keyring, names_primary: bool) -> Self {
        let primary = keyring.keys().first().filter(|_| names_primary).cloned();
        let keys = Vec::from_iter(primary.clone());
        let digests = keyring.keys().iter().skip(keys.len()).map(GossipKey::digest).collect();
        Self { succeeded: true, message: String::new(), keys, primary, digests }
    }

    /// Adds to an encoded listing those `known` keys of which it has only the digests.
    pub fn reveal(payload: &mut Vec<u8>, known: &Keyring) {
        if let Some(mut response) = Self::decode(payload).ok().filter(|it| !it.digests.is_empty()) {
            let find = |digest: &String| known.keys().iter().find(|it| it.digest() == *digest);
            response.keys.extend(response.digests.iter().filter_map(find).cloned());
            if response.primary.is_none() {
                response.primary = response.digests.first().and_then(find).cloned();
            }
            *payload = response.encode();
        }
    }

    /// Returns the operation that brings the listed keys closer to `goal`, or `None` once they
    /// equal it.
    pub fn step_towards(&self, goal: &Keyring) -> Option<KeyOperation> {
        let primary = goal.keys().first()?;
        let mut missing = goal.keys().iter().filter(|key| !self.keys.contains(key));
        let mut extra = self.keys.iter().filter(|key| !goal.keys().contains(key));
        // Remove before installing, because a full keyring takes no further key.
        let removable = extra.find(|key| self.primary.as_ref() != Some(key));
        if self.primary.as_ref() != Some(primary) && self.keys.contains(primary) {
            Some(KeyOperation::Use(primary.clone()))
        } else if let Some(key) = removable {
            Some(KeyOperation::Remove(key.clone()))
        } else {
            missing.next().cloned().map(KeyOperation::Install)
        }
    }

    pub fn failure(message: String) -> Self {
        Self { message, ..Self::default() }
    }

    pub fn encode(&self) -> Vec<u8> {
        let writer = Writer::message(RESPONSE);
        let writer = match self.digests.len() {
            0 => writer.map(4),
            len => self.digests.iter().fold(writer.map(5).raw("Digests").array(len), Writer::raw),
        };
        let keys = writer.raw("Keys").array(self.keys.len());
        (self.keys.iter().fold(keys, |writer, key| writer.raw(key.expose())))
            .bytes("Message", &self.message)
            .bytes("PrimaryKey", self.primary.as_ref().map(GossipKey::expose).unwrap_or_default())
            .flag("Result", self.succeeded)
            .finish()
    }

    pub fn decode(payload: &[u8]) -> Result<Self, DecodeError> {
        let [RESPONSE, body @ ..] = payload else { return Err(DecodeError::Malformed) };
        let fields = Reader::new(body).fields()?;
        let key = |reader: &mut Reader<'_>| {
            GossipKey::parse(reader.text()?).map_err(|_| DecodeError::Malformed)
        };
        Ok(Self {
            succeeded: fields.flag("Result")?,
            message: fields.text("Message")?.to_owned(),
            keys: fields.get("Keys").list(64, key)?,
            primary: key(&mut fields.get("PrimaryKey")).ok(),
            digests: fields.get("Digests").list(64, |it| Ok(it.text()?.to_owned()))?,
        })
    }
}

/// The distribution of one key in the pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyUsage {
    pub key: GossipKey,
    /// Number of members that have the key.
    pub installed: usize,
    /// Number of members that encrypt with the key.
    pub primary: usize,
    /// Members that responded and lack the key.
    pub missing: Vec<Str>,
}

/// The combined responses to a keyring operation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyReport {
    /// Number of living members, which is Consul's `NumNodes`.
    pub members: usize,
    /// Number of members that reported a failure.
    pub failures: usize,
    /// Living members that did not respond.
    pub silent: Vec<Str>,
    /// Errors and warnings by member name, including a line for each silent member.
    pub messages: BTreeMap<Str, String>,
    /// The installed keys, for [`KeyOperation::List`].
    pub keys: Vec<KeyUsage>,
}

impl KeyReport {
    /// Combines the response payloads of the living members. `None` stands for no response.
    pub fn new(responses: &BTreeMap<Str, Option<Vec<u8>>>) -> Self {
        let mut report = Self { members: responses.len(), ..Self::default() };
        let mut succeeded = Vec::new();
        for (name, payload) in responses {
            let Some(payload) = payload else {
                report.silent.push(name.clone());
                let message = "no response; retry, or wait until this member is declared failed";
                report.messages.insert(name.clone(), message.to_owned());
                continue;
            };
            let response = KeyResponse::decode(payload).unwrap_or_else(|error| {
                KeyResponse::failure(format!("Failed to decode key query response: {error}"))
            });
            if !response.message.is_empty() {
                report.messages.insert(name.clone(), response.message.clone());
            }
            if response.succeeded {
                succeeded.push((name, response))
            } else {
                report.failures += 1;
            }
        }

        // For each distinct key, count the members that have it and those that encrypt with it.
        for key in succeeded.iter().flat_map(|(_, response)| &response.keys) {
            if report.keys.iter().any(|usage| usage.key == *key) {
                continue;
            }
            let lacking = succeeded.iter().filter(|(_, response)| !response.keys.contains(key));
            let missing: Vec<Str> = lacking.map(|(name, _)| (*name).clone()).collect();
            let primary =
                succeeded.iter().filter(|row| row.1.primary.as_ref() == Some(key)).count();
            let installed = succeeded.len() - missing.len();
            report.keys.push(KeyUsage { key: key.clone(), installed, primary, missing });
        }
        report
    }

    /// Combines the responses to a key listing, counting each member without `key` as a failure.
    pub fn requiring(key: &GossipKey, responses: &BTreeMap<Str, Option<Vec<u8>>>) -> Self {
        let check = |payload: &Vec<u8>| match KeyResponse::decode(payload) {
            Ok(response) if response.succeeded && !response.keys.contains(key) => {
                KeyResponse::failure(KeyError::NotInstalled.to_string()).encode()
            }
            _ => payload.clone(),
        };
        let checked = responses.iter().map(|(name, row)| (name.clone(), row.as_ref().map(check)));
        Self { keys: Vec::new(), ..Self::new(&checked.collect()) }
    }

    /// Returns Consul's summary of the failure, unless every living member reported success.
    pub fn error(&self) -> Option<String> {
        let Self { members, failures, .. } = self;
        match (failures, self.silent.len()) {
            (0, 0) => None,
            (0, silent) => Some(format!("{}/{members} nodes reported success", members - silent)),
            _ => Some(format!("{failures}/{members} nodes reported failure")),
        }
    }
}
