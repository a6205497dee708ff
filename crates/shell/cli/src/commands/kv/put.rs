//! `consul kv put`.

use crate::client::ClientError;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::flags::cas::CasFlags;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::input;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Put {
    http: ClientFlags,
    cas: CasFlags,
    flags: u64,
    base64: bool,
    session: String,
    acquire: bool,
    release: bool,
}

impl Subcommand for Put {
    const PAGE: HelpPage = HelpPage {
        path: "kv put",
        synopsis: "Write a key",
        usage: &["[options] KEY [DATA]"],
        about: &[
            "Set KEY to DATA, or to an empty value if DATA is omitted. Use @FILE to read the \
             value from a file, or - to read it from standard input.",
            "$ consul kv put config/limit 5",
            "$ consul kv put config/license @license.txt",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.cas.bind(
            set,
            "Use a check-and-set operation: write the key only if its current ModifyIndex \
             matches -modify-index. If -modify-index is 0, the key is written only if it does \
             not already exist.",
        );
        set.uint(
            &mut self.flags,
            "flags",
            "Unsigned integer to store with the key, for use by applications.",
        );
        set.switch(&mut self.base64, "base64", "Decode DATA from base64 before writing it.");
        set.string(&mut self.session, "session", "Session ID to use with -acquire or -release.");
        set.switch(
            &mut self.acquire,
            "acquire",
            "Acquire a lock on the key as part of the write. Requires -session.",
        );
        set.switch(
            &mut self.release,
            "release",
            "Release the lock on the key. Requires -session, which must identify the session \
             that holds the lock.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let (key, value) = self.parse_key_and_value(call)?;
        if (self.release || self.acquire) && self.session.is_empty() {
            let text = "Error! Missing -session (required with -acquire and -release)";
            return Err(Failure::new(text));
        }
        let result = self.write_key(call, &key, value).await?;
        match result {
            Err(error) if self.cas.enabled => {
                Err(Failure::new(format!("Error! Did not write to {key}: {error}")))
            }
            Err(error) => Err(Failure::new(format!("Error! Failed writing data: {error}"))),
            Ok(false) => Err(Failure::new(self.failure_message(&key))),
            Ok(true) => Ok(Report::line(format!("Success! {}: {key}", self.success_message()))),
        }
    }
}

impl Put {
    fn parse_key_and_value(&self, call: &mut Invocation<'_>) -> Result<(String, Vec<u8>), Failure> {
        let args = std::mem::take(&mut call.args);
        let (key, value) = match args.as_slice() {
            [] => return Err(Failure::new("Error! Missing KEY argument")),
            [key] => (key, Vec::new()),
            [key, data] => (
                key,
                input::read_data_arg(call.environment, data)
                    .map_err(|error| Failure::new(format!("Error! {error}")))?,
            ),
            more => {
                let text =
                    format!("Error! Too many arguments (expected 1 or 2, got {})", more.len());
                return Err(Failure::new(text));
            }
        };
        if !self.base64 {
            return Ok((key.clone(), value));
        }
        let context = "Error! Cannot base 64 decode data";
        let text = input::decode_text(Ok(value)).context(context)?;
        Ok((key.clone(), super::decode_base64(&text).context(context)?))
    }

    async fn write_key(
        &self,
        call: &Invocation<'_>,
        key: &str,
        value: Vec<u8>,
    ) -> Result<Result<bool, ClientError>, Failure> {
        let client = call.client(&self.http)?;
        let mut request =
            client.put(&super::api_path(super::strip_leading_slash(key))).bytes(value);
        if self.flags != 0 {
            request = request.query("flags", self.flags.to_string());
        }
        if self.cas.enabled {
            request = self.cas.apply(request);
        } else if self.acquire {
            request = request.query("acquire", &self.session);
        } else if self.release {
            request = request.query("release", &self.session);
        }
        Ok(match request.send_ok().await {
            Ok(response) => response.json(),
            Err(error) => Err(error),
        })
    }

    const fn success_message(&self) -> &'static str {
        match (self.cas.enabled, self.acquire, self.release) {
            (false, true, _) => "Lock acquired on",
            (false, false, true) => "Lock released on",
            _ => "Data written to",
        }
    }

    /// Returns the error message for a write that returned `false`.
    fn failure_message(&self, key: &str) -> String {
        match (self.cas.enabled, self.acquire) {
            (true, _) if self.cas.index == 0 => format!(
                "Error! Did not write to {key}: CAS performed with index=0 and key already exists."
            ),
            (true, _) => format!("Error! Did not write to {key}: CAS failed"),
            (false, true) => "Error! Did not acquire lock".to_owned(),
            (false, false) if self.release => "Error! Did not release lock".to_owned(),
            (false, false) => format!("Error! Failed writing data: {key} was not written"),
        }
    }
}
