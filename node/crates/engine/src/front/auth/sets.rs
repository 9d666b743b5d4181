//! Interned lists of client identities, and the handling of auth packets.
//!
//! Connections from one host usually have the same identities, so each list is stored once and connections hold a
//! handle to it. This also lets a batch of writes include each distinct list only once.

use super::digest::DigestAlgorithm;
use crate::auth::AuthId;
use crate::front::keyed_hash::{KeyedMap, KeyedState};
use crate::front::limits::{AUTH_BYTES_MAX, AUTH_IDS_BYTES_MAX, AUTH_IDS_MAX};
use crate::jute::{Malformed, Reader, Writer, patch_i32};

/// A handle to an interned list of identities.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AuthSetId(u32);

/// The empty identity list, used for requests that do not come from a client.
pub const NO_IDENTITIES: AuthSetId = AuthSetId(0);

#[derive(Debug)]
struct AuthSet {
    ids: Vec<AuthId>,
    bytes: usize,
    references: u32,
    /// The number of the last batch that this identity list was added to. The `index` field is valid only for
    /// that batch.
    epoch: u64,
    index: u16,
}

/// The interned, reference-counted lists of client identities.
#[derive(Debug)]
pub struct AuthSets {
    sets: Vec<AuthSet>,
    free: Vec<u32>,
    by_ids: KeyedMap<Vec<AuthId>, u32>,
}

impl AuthSets {
    pub fn new(hash: KeyedState) -> Self {
        let empty = AuthSet { ids: Vec::new(), bytes: 0, references: 1, epoch: 0, index: 0 };
        Self { sets: vec![empty], free: Vec::new(), by_ids: KeyedMap::with_hasher(hash) }
    }

    pub fn ids(&self, set: AuthSetId) -> &[AuthId] {
        &self.sets[set.0 as usize].ids
    }

    /// Interns an identity list and returns a handle to it. Each call must be matched by a call to `release`.
    pub fn acquire(&mut self, ids: Vec<AuthId>) -> AuthSetId {
        if let Some(&number) = self.by_ids.get(&ids) {
            self.sets[number as usize].references += 1;
            return AuthSetId(number);
        }
        // The identities are stored twice, in the set and as the key of the lookup table, so count their size twice.
        let bytes =
            ids.iter().map(|id| 2 * (size_of::<AuthId>() + id.scheme.len() + id.id.len())).sum();
        let set = AuthSet { ids: ids.clone(), bytes, references: 1, epoch: 0, index: 0 };
        let number = if let Some(number) = self.free.pop() {
            self.sets[number as usize] = set;
            number
        } else {
            self.sets.push(set);
            self.sets.len() as u32 - 1
        };
        self.by_ids.insert(ids, number);
        AuthSetId(number)
    }

    /// Returns the memory used by an identity list, in bytes.
    pub fn bytes(&self, set: AuthSetId) -> usize {
        self.sets[set.0 as usize].bytes
    }

    /// Increments the reference count of an identity list. Each call must be matched by a call to `release`.
    pub fn retain(&mut self, set: AuthSetId) {
        self.sets[set.0 as usize].references += u32::from(set != NO_IDENTITIES);
    }

    pub fn release(&mut self, set: AuthSetId) {
        if set == NO_IDENTITIES {
            return;
        }
        let entry = &mut self.sets[set.0 as usize];
        entry.references -= 1;
        if entry.references == 0 {
            self.by_ids.remove(&core::mem::take(&mut entry.ids));
            self.free.push(set.0);
        }
    }

    /// Returns the index of an identity list within the batch numbered `epoch`, or `None` if that batch does not
    /// contain the list.
    pub fn index_in(&self, set: AuthSetId, epoch: u64) -> Option<u16> {
        let entry = &self.sets[set.0 as usize];
        (entry.epoch == epoch).then_some(entry.index)
    }

    pub fn set_index(&mut self, set: AuthSetId, epoch: u64, index: u16) {
        let entry = &mut self.sets[set.0 as usize];
        entry.epoch = epoch;
        entry.index = index;
    }
}

/// Returns the superuser identity, which bypasses ACL checks.
pub fn super_id() -> AuthId {
    AuthId { scheme: "super".into(), id: "".into() }
}

/// Verifies an auth packet. Returns `ids` extended with the newly authenticated identities, or `None` if
/// authentication fails.
///
/// The packet is `type i32, scheme str, auth buf`. Without an `algorithm`, the `digest` scheme is disabled. As in
/// ZooKeeper, the `ip` scheme succeeds but adds nothing, because the peer's address is already an identity.
pub fn authenticate(
    ids: &[AuthId],
    packet: &[u8],
    algorithm: Option<DigestAlgorithm>,
    super_digest: &str,
) -> Option<Vec<AuthId>> {
    let (scheme, credentials) = decode_auth(packet).ok()?;
    let mut after = ids.to_vec();
    match scheme {
        "digest" => {
            let credentials = credentials.filter(|bytes| bytes.len() <= AUTH_BYTES_MAX)?;
            let credentials = String::from_utf8_lossy(credentials);
            for id in digest_identities(algorithm?, &credentials, super_digest) {
                add(&mut after, id);
            }
        }
        "ip" => {}
        _ => return None,
    }
    (after.len() <= AUTH_IDS_MAX && is_within_size_limit(&after)).then_some(after)
}

/// Returns the identities that a client obtains by authenticating with the digest credentials
/// `user:password`.
pub fn digest_identities(
    algorithm: DigestAlgorithm,
    credentials: &str,
    super_digest: &str,
) -> impl Iterator<Item = AuthId> {
    let digest = algorithm.id_of(credentials);
    let is_super = !super_digest.is_empty() && digest == super_digest;
    is_super
        .then(super_id)
        .into_iter()
        .chain([AuthId { scheme: "digest".into(), id: digest.into() }])
}

/// Returns whether the total size of `ids` is within the limit for one connection.
pub fn is_within_size_limit(ids: &[AuthId]) -> bool {
    ids.iter().map(|id| id.scheme.len() + id.id.len()).sum::<usize>() <= AUTH_IDS_BYTES_MAX
}

/// Decodes an auth packet into its scheme and credentials. The credentials are `None` if they are null on the wire.
pub fn decode_auth(packet: &[u8]) -> Result<(&str, Option<&[u8]>), Malformed> {
    let mut reader = Reader::new(packet);
    let _type = reader.i32()?;
    Ok((reader.string()?, reader.buf()?))
}

fn add(ids: &mut Vec<AuthId>, id: AuthId) {
    if !ids.contains(&id) {
        ids.push(id);
    }
}

/// Writes the body of a whoAmI response: the scheme and user of each identity, without password hashes.
pub fn put_who_am_i(ids: &[AuthId], out: &mut Vec<u8>) {
    let count_at = out.len();
    out.put_i32(0);
    for id in ids {
        out.put_string(&id.scheme);
        out.put_string(id.public_id());
    }
    patch_i32(out, count_at, ids.len() as i32);
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOB: &str = "bob:secret";
    const SHA1: Option<DigestAlgorithm> = Some(DigestAlgorithm::SHA1);

    fn packet(scheme: &str, credentials: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_i32(0);
        out.put_string(scheme);
        out.put_buf(Some(credentials));
        out
    }

    fn ip() -> AuthId {
        AuthId { scheme: "ip".into(), id: "10.0.0.1".into() }
    }

    #[test]
    fn digest_auth_adds_the_user_identity_and_recognizes_the_superuser() {
        let once =
            authenticate(&[ip()], &packet("digest", BOB.as_bytes()), SHA1, "").unwrap_or_default();
        assert_eq!(once.len(), 2);
        let twice = authenticate(&once, &packet("digest", BOB.as_bytes()), SHA1, "");
        assert_eq!(twice, Some(once));
        let root = authenticate(
            &[],
            &packet("digest", BOB.as_bytes()),
            SHA1,
            &DigestAlgorithm::SHA1.id_of(BOB),
        );
        assert_eq!(root.unwrap_or_default()[0], super_id());
        assert_eq!(authenticate(&[], &packet("digest", BOB.as_bytes()), None, ""), None, "off");
    }

    #[test]
    fn ip_auth_adds_no_identity_and_invalid_auth_packets_are_rejected() {
        let ids = [ip()];
        assert_eq!(authenticate(&ids, &packet("ip", b"10.9.9.9"), SHA1, ""), Some(ids.to_vec()));
        for scheme in ["world", "auth", "super", "x509", "sasl", ""] {
            assert_eq!(authenticate(&ids, &packet(scheme, b"a:b"), SHA1, ""), None, "{scheme}");
        }
        assert_eq!(authenticate(&ids, &[0, 0], SHA1, ""), None);
        let mut null = packet("digest", b"");
        assert!(authenticate(&ids, &null, SHA1, "").is_some());
        let length_at = null.len() - 4;
        null[length_at..].fill(0xff);
        assert_eq!(authenticate(&ids, &null, SHA1, ""), None);
        assert_eq!(
            authenticate(&ids, &packet("digest", &[b'a'; AUTH_BYTES_MAX + 1]), SHA1, ""),
            None
        );
    }

    #[test]
    fn identity_size_limit_counts_each_distinct_identity_once() {
        let long = |user: char| {
            let credentials = format!("{}:p", user.to_string().repeat(1_500));
            packet("digest", credentials.as_bytes())
        };
        let one = authenticate(&[ip()], &long('a'), SHA1, "").unwrap_or_default();
        let two = authenticate(&one, &long('b'), SHA1, "").unwrap_or_default();
        assert_eq!(two.len(), 3);
        assert_eq!(authenticate(&two, &long('c'), SHA1, ""), None);
        assert_eq!(authenticate(&two, &long('b'), SHA1, ""), Some(two));
    }

    #[test]
    fn equal_identity_lists_share_a_handle_until_released() {
        let mut sets = AuthSets::new(KeyedState::new(1));
        let first = sets.acquire(vec![ip()]);
        assert_eq!(sets.acquire(vec![ip()]), first);
        sets.release(first);
        assert_eq!(sets.ids(first), [ip()]);
        sets.release(first);
        assert_eq!(sets.acquire(vec![super_id()]), first);
    }

    #[test]
    fn who_am_i_response_omits_the_password_hash() {
        let mut out = Vec::new();
        let digest = AuthId { scheme: "digest".into(), id: "bob:hash=".into() };
        let address = AuthId { scheme: "ip".into(), id: "::1".into() };
        put_who_am_i(&[digest, address], &mut out);
        let mut reader = Reader::new(&out);
        assert_eq!(reader.i32(), Ok(2));
        let fields: Vec<_> = (0..4).map(|_| reader.string()).collect();
        assert_eq!(fields, [Ok("digest"), Ok("bob"), Ok("ip"), Ok("::1")]);
    }
}
