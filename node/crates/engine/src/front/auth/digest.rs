//! The `digest` scheme: derives the ID stored in ACLs from a user name and password.
//!
//! The ID contains a password hash, and the hash algorithm is configurable like ZooKeeper's `digestAlg`. All
//! members must use the same algorithm, because an ACL created with one algorithm does not match its owner under
//! another.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha1::Sha1;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};
use sha3::{Sha3_224, Sha3_256, Sha3_384, Sha3_512};

/// A hash algorithm that ZooKeeper's `digestAlg` accepts.
#[derive(Clone, Copy, Debug)]
pub struct DigestAlgorithm(fn(&str) -> String);

impl DigestAlgorithm {
    /// ZooKeeper's default.
    pub const SHA1: Self = Self(hash::<Sha1>);

    /// Looks up an algorithm by its Java name, as used in `digestAlg`.
    pub fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "SHA1" => Self::SHA1,
            "SHA-224" => Self(hash::<Sha224>),
            "SHA-256" => Self(hash::<Sha256>),
            "SHA-384" => Self(hash::<Sha384>),
            "SHA-512" => Self(hash::<Sha512>),
            "SHA3-224" => Self(hash::<Sha3_224>),
            "SHA3-256" => Self(hash::<Sha3_256>),
            "SHA3-384" => Self(hash::<Sha3_384>),
            "SHA3-512" => Self(hash::<Sha3_512>),
            _ => return None,
        })
    }

    /// Returns `user:BASE64(HASH(user:password))` for the credentials `user:password`.
    pub fn id_of(self, credentials: &str) -> String {
        let user = credentials.split(':').next().unwrap_or_default();
        let hash = self.0(credentials);
        format!("{user}:{hash}")
    }
}

fn hash<Algorithm: Digest>(credentials: &str) -> String {
    STANDARD.encode(Algorithm::digest(credentials.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values are ZooKeeper 3.9.4's output for `super:test` with each `digestAlg`.
    #[test]
    fn digest_ids_match_zookeeper_for_every_hash_algorithm() {
        let expected = [
            ("SHA1", "D/InIHSb7yEEbrWz8b9l71RjZJU="),
            ("SHA-224", "opwh3FU/0WUpM+8JAOS98bsQFC+823kv438mIg=="),
            ("SHA-256", "wjySwxg860UATFtciuZ1lpzrCHrPeov6SPu/ZD56uig="),
            ("SHA-384", "FA/2SgoedA21NnGcUl5C1HBsMwuibAPXlAq/FqXTuUQPExUJgxpf8gWeD4eOupjP"),
            (
                "SHA-512",
                "cMAGk13FCMtJkaVQImGEKhjqoGELCiVjYdIhiD8stB1FnIpdGeFvKwAHh5mf4tUYmBR2ZY9181dZTXEHMlkVhg==",
            ),
            ("SHA3-224", "774X6Nz1d3BUO6raVFndfjoMF6e1LHrnHVv5IA=="),
            ("SHA3-256", "cRy/KPYuDpW/dtsepniTMpuiuupnWgdU9txltIfv3hA="),
            ("SHA3-384", "a3efqz9Fj+qRHgJMpOPAzqpMP86/aPKowwZfSsm/gM+qBf87ZmeQYtueLs53P8Rw"),
            (
                "SHA3-512",
                "AdTSPtJYC1bEo1Z0UG5z1VXkw2AEUReEjF0RV0jap6VKcDva8ZPEO/WxrOy888alfiJyM5cm5BKhrI4X/YFcTg==",
            ),
        ];
        for (name, hash) in expected {
            let id =
                DigestAlgorithm::from_name(name).map(|algorithm| algorithm.id_of("super:test"));
            assert_eq!(id, Some(format!("super:{hash}")), "{name}");
        }
        assert!(DigestAlgorithm::from_name("MD5").is_none());
    }
}
