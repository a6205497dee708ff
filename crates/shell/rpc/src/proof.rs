//! Challenges, with which a server shows that it holds a secret without revealing it.

use std::{io, net::SocketAddr};

use serde::{Deserialize, Serialize};

/// A random value that makes a [`Mac`] useless in any other exchange.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Nonce(pub [u64; 2]);

impl Nonce {
    pub(crate) fn random() -> io::Result<Self> {
        let mut bytes = [[0; 8]; 2];
        let source = rustls::crypto::aws_lc_rs::default_provider().secure_random;
        let filled = source.fill(bytes.as_flattened_mut());
        filled.map_err(|_| io::Error::other("the system supplied no random bytes"))?;
        Ok(Self(bytes.map(u64::from_be_bytes)))
    }
}

/// An HMAC-SHA256. Comparisons take constant time.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Mac([u64; 4]);

impl Mac {
    /// Computes the response to a challenge.
    ///
    /// As `address`, the called server passes its own address and the caller passes the address
    /// that it dialed. The responses therefore differ if a host at another address relays the
    /// exchange.
    pub fn new(secret: &[u8], purpose: &str, address: SocketAddr, nonces: &[Nonce]) -> Self {
        let ip = address.ip().to_canonical();
        let mut message = format!("proconsul {purpose}\0{ip}\0{}\0", address.port()).into_bytes();
        message.extend(nonces.iter().flat_map(|nonce| nonce.0).flat_map(u64::to_be_bytes));
        let digest = model::acl::hmac(secret, &message);
        let (words, _) = digest.as_chunks::<8>();
        Self(std::array::from_fn(|position| u64::from_be_bytes(words[position])))
    }
}

impl PartialEq for Mac {
    fn eq(&self, other: &Self) -> bool {
        let pairs = self.0.iter().zip(other.0);
        pairs.fold(0, |difference, (a, b)| std::hint::black_box(difference | (a ^ b))) == 0
    }
}

/// One end's part in the challenge of a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Challenge {
    /// Differs between the ends, so that neither can return the other's response.
    purpose: &'static str,
    address: SocketAddr,
    nonces: [Nonce; 2],
}

impl Challenge {
    /// Returns the challenges for the dialer and for the acceptor.
    pub(crate) fn pair(address: SocketAddr, dialer: Nonce, acceptor: Nonce) -> [Self; 2] {
        let nonces = [dialer, acceptor];
        ["dialer", "acceptor"].map(|purpose| Self { purpose, address, nonces })
    }

    pub(crate) fn respond(&self, secret: &str) -> Mac {
        Mac::new(secret.as_bytes(), self.purpose, self.address, &self.nonces)
    }
}

/// The proof that the other end gave for being a server. It is evaluated at each call, because this
/// end may receive the cluster secret, or start to require it, while the connection is open.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Evidence {
    pub(crate) has_server_certificate: bool,
    pub(crate) response: Option<(Challenge, Mac)>,
    /// Set if the certificate and the secret prove nothing, because a removed server has both.
    pub(crate) is_void: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_is_bound_to_secret_direction_address_and_nonces() {
        let respond = |secret, end: usize, port, first, second| {
            let address = ([10, 0, 0, 1], port).into();
            Challenge::pair(address, Nonce([0, first]), Nonce([0, second]))[end].respond(secret)
        };
        let expected = respond("a", 0, 1, 1, 2);
        assert_eq!(respond("a", 0, 1, 1, 2), expected);
        assert_ne!(respond("b", 0, 1, 1, 2), expected);
        assert_ne!(respond("a", 1, 1, 1, 2), expected);
        assert_ne!(respond("a", 0, 2, 1, 2), expected);
        assert_ne!(respond("a", 0, 1, 3, 2), expected);
        assert_ne!(respond("a", 0, 1, 1, 3), expected);
    }
}
