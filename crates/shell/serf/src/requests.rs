//! Requests to one member over its gossip TCP port, the only port that every agent opens to the
//! cluster. They travel as user messages of a type that Serf does not define, so a member that does
//! not serve them closes the connection.

use std::{fmt, io, net::SocketAddr, pin::Pin};

use gossip::codec::StreamMessage;

use crate::error::JoinError;

const MESSAGE_TYPE: u8 = 0xC0;

/// The application's side of the requests. A request is authenticated only by the gossip key.
pub trait Responder: fmt::Debug + Send + Sync {
    fn respond<'a>(
        &'a self,
        request: &'a [u8],
    ) -> Pin<Box<dyn Future<Output = Vec<u8>> + Send + 'a>>;
}

pub(crate) fn wrap(payload: &[u8]) -> StreamMessage {
    StreamMessage::User([&[MESSAGE_TYPE], payload].concat())
}

pub(crate) fn payload(body: &[u8]) -> Option<&[u8]> {
    body.strip_prefix(&[MESSAGE_TYPE])
}

/// Returns `None` if the member does not serve requests.
pub(crate) fn read_response(
    address: SocketAddr,
    response: Result<StreamMessage, JoinError>,
) -> Result<Option<Vec<u8>>, JoinError> {
    match response {
        Ok(StreamMessage::User(body)) => Ok(payload(&body).map(<[u8]>::to_vec)),
        Ok(StreamMessage::Error { text, .. }) => Err(JoinError::Rejected(text)),
        Ok(_) => Err(JoinError::Rejected(format!("{address} sent an unexpected response"))),
        Err(JoinError::Unreachable { source, .. })
            if source.kind() == io::ErrorKind::UnexpectedEof =>
        {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}
