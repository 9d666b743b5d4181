//! An index for permission checks against a long ACL.
//!
//! Scanning a 64 KiB ACL of IP addresses takes about 0.3 ms, and a batch can need one check per request. The index
//! gives the same results as a scan. It is not replicated: each member builds it from the encoded ACL.

use crate::auth::AuthId;
use crate::jute::{Malformed, Reader};

use super::acl_list::{Entries, is_world};
use super::digest;
use super::ip::{self, Address};

/// The scheme and ID of an ACL entry.
type Key<'a> = (&'a [u8], &'a [u8]);

/// The permissions that an ACL grants to one IP network.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Network {
    /// The size of the network, as (address length in bytes, prefix length in bits).
    size: (u8, u8),
    prefix: Address,
    perms: i32,
}

#[derive(Debug)]
pub struct AclIndex {
    /// Permissions granted to `world:anyone`.
    world: i32,
    /// The ACL entries that match an identity by exact comparison, as (hash of scheme and ID, offset in the encoded
    /// ACL). Sorting by hash lets a lookup skip most entries without decoding them.
    named: Box<[(u32, u32)]>,
    /// The `ip` entries, sorted by address length, prefix length and prefix, without duplicates.
    networks: Box<[Network]>,
    /// The number of distinct (address length, prefix length) pairs in `networks`.
    sizes: usize,
}

impl AclIndex {
    /// Builds the index of an encoded ACL.
    pub fn new(encoded: &[u8]) -> Self {
        let (mut world, mut named, mut networks) = (0, Vec::new(), Vec::new());
        let mut at = encoded.len() - encoded.get(4..).unwrap_or_default().len();
        for entry in Entries::new(encoded) {
            match entry.scheme {
                "ip" => networks.extend(Network::of(entry.id, entry.perms)),
                "world" if is_world(&entry) => world |= entry.perms,
                "world" => {}
                scheme => {
                    let key = (scheme.as_bytes(), entry.id.as_bytes());
                    named.push((hash_of(key), at as u32));
                }
            }
            at += 4 + 4 + entry.scheme.len() + 4 + entry.id.len();
        }
        named.sort_by(|a, b| {
            a.0.cmp(&b.0).then_with(|| key_at(encoded, a.1).cmp(&key_at(encoded, b.1)))
        });
        networks.sort_unstable();
        networks.dedup_by(|later, kept| {
            let same = (later.size, later.prefix) == (kept.size, kept.prefix);
            kept.perms |= if same { later.perms } else { 0 };
            same
        });
        let sizes = networks.chunk_by(|a, b| a.size == b.size).count();
        Self { world, named: named.into(), networks: networks.into(), sizes }
    }

    /// Returns the union of the permissions granted to `auth`. `encoded` must be the ACL that was indexed.
    pub fn granted(&self, encoded: &[u8], auth: &[AuthId]) -> i32 {
        let per_identity = auth.iter().map(|identity| match &*identity.scheme {
            "ip" => ip::parse(&identity.id).map_or(0, |address| self.granted_to(address)),
            "world" => 0,
            scheme => self.granted_by_name(encoded, (scheme.as_bytes(), identity.id.as_bytes())),
        });
        per_identity.fold(self.world, |all, perms| all | perms)
    }

    pub const fn memory_bytes(&self) -> usize {
        size_of::<Self>() + size_of_val(&*self.named) + size_of_val(&*self.networks)
    }

    /// Returns the number of distinct (address length, prefix length) pairs among the ACL's `ip` entries.
    /// Checking an IP address takes one lookup per pair.
    pub const fn sizes(&self) -> usize {
        self.sizes
    }

    fn granted_by_name(&self, encoded: &[u8], key: Key<'_>) -> i32 {
        let hash = hash_of(key);
        let first = self.named.partition_point(|&(other, at)| {
            other < hash || other == hash && key_at(encoded, at) < Some(key)
        });
        let rest = self.named.get(first..).unwrap_or_default().iter();
        let same =
            rest.take_while(|&&(other, at)| other == hash && key_at(encoded, at) == Some(key));
        same.fold(0, |all, &(_, at)| all | perms_at(encoded, at))
    }

    fn granted_to(&self, address: Address) -> i32 {
        let (mut rest, mut granted) = (&*self.networks, 0);
        while let Some(Network { size, .. }) = rest.first() {
            let (of_size, larger) = rest.split_at(rest.partition_point(|n| n.size == *size));
            let prefix = ip::mask(address, usize::from(size.1));
            if usize::from(size.0) == address.length()
                && let Ok(at) = of_size.binary_search_by_key(&prefix, |network| network.prefix)
            {
                granted |= of_size.get(at).map_or(0, |network| network.perms);
            }
            rest = larger;
        }
        granted
    }
}

impl Network {
    fn of(expression: &str, perms: i32) -> Option<Self> {
        let (address, bits) = ip::parse_prefix(expression)?;
        let size = (address.length() as u8, bits as u8);
        Some(Self { size, prefix: ip::mask(address, bits), perms })
    }
}

/// Hashes the scheme and ID of an ACL entry. Lookups resolve collisions by comparing the scheme and ID.
fn hash_of((scheme, id): Key<'_>) -> u32 {
    digest::of_words(&[digest::of_bytes(scheme), digest::of_bytes(id)]) as u32
}

fn key_at(encoded: &[u8], at: u32) -> Option<Key<'_>> {
    let mut reader = Reader::new(encoded.get(at as usize + 4..)?);
    let mut field = || Ok::<_, Malformed>(reader.buf()?.unwrap_or_default());
    Some((field().ok()?, field().ok()?))
}

fn perms_at(encoded: &[u8], at: u32) -> i32 {
    let entry = encoded.get(at as usize..).unwrap_or_default();
    Reader::new(entry).i32().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::acl_list::matches;
    use super::*;
    use crate::machine::acl::tests::encode;

    fn scan_allows(encoded: &[u8], perms: i32, auth: &[AuthId]) -> bool {
        Entries::new(encoded).any(|entry| {
            entry.perms & perms != 0
                && (is_world(&entry) || auth.iter().any(|identity| matches(identity, &entry)))
        })
    }

    const IDS: [(&str, &str); 14] = [
        ("world", "anyone"),
        ("world", "x"),
        ("digest", "a:b"),
        ("digest", "a:c"),
        ("digest", ""),
        ("x509", "a:b"),
        ("ip", "10.1.2.3"),
        ("ip", "10.1.2.3/32"),
        ("ip", "10.1.0.0/16"),
        ("ip", "10.1.99.0/16"),
        ("ip", "0.0.0.0/0"),
        ("ip", "::/0"),
        ("ip", "fe80::1"),
        ("ip", "no address"),
    ];

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..Default::default() })]

        #[test]
        fn acl_index_grants_the_same_permissions_as_a_linear_scan(
            entries in prop::collection::vec((0_i32..32, 0..IDS.len()), 0..12),
            identity in prop::collection::vec(0..IDS.len(), 0..3),
        ) {
            let entries: Vec<_> = entries.iter().map(|&(perms, at)| (perms, IDS[at].0, IDS[at].1)).collect();
            let auth: Vec<AuthId> = identity
                .iter()
                .map(|&at| AuthId { scheme: IDS[at].0.into(), id: IDS[at].1.into() })
                .collect();
            let encoded = encode(&entries);
            let index = AclIndex::new(&encoded);
            for perms in [1, 2, 4, 8, 16, 31] {
                let (found, expected) = (index.granted(&encoded, &auth) & perms != 0, scan_allows(&encoded, perms, &auth));
                prop_assert_eq!(found, expected, "{} {:?} {:?}", perms, entries, auth);
            }
        }
    }

    #[test]
    fn acl_index_grants_nothing_for_a_truncated_entry() {
        let encoded = encode(&[(31, "digest", "a:b"), (31, "digest", "a:c")]);
        let identity = [AuthId { scheme: "digest".into(), id: "a:c".into() }];
        for length in 0..encoded.len() {
            let truncated = &encoded[..length];
            assert_eq!(AclIndex::new(truncated).granted(truncated, &identity), 0, "{length}");
        }
        assert_eq!(AclIndex::new(&encoded).granted(&encoded, &identity), 31);
    }
}
