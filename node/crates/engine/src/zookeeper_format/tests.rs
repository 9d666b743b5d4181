//! Format-level and property tests. Conversions of whole data directories are tested from Python.

use proptest::prelude::*;

use super::checksums::{entry_checksum, hash_znode};
use super::*;
use crate::jute::Writer;
use crate::machine::Machine;
use crate::store::Meta;

fn state() -> StateImport {
    StateImport::new(1, hash_znode, true)
}

fn read(name: &str, chunks: &[&[u8]]) -> Result<u64, String> {
    let format = format_named(name).unwrap_or_else(|| unreachable!());
    let (mut state, mut file) = (state(), FileReader::new(format));
    for chunk in chunks {
        file.feed(chunk, &mut state)?;
    }
    file.end(&mut state)?;
    Ok(state.digest())
}

#[test]
fn exported_zookeeper_snapshot_is_readable_when_split_at_any_offset() {
    let (machine, mut out) = (Machine::new(1), Vec::new());
    let mut export = ZookeeperExport::default();
    let mut before = usize::MAX;
    while out.len() != before {
        before = out.len();
        export.next(&machine, 50, &mut out);
    }
    let whole = read("zookeeper snapshot", &[&out]);
    assert!(whole.is_ok());
    for at in 0..out.len() {
        let (head, tail) = out.split_at(at);
        assert_eq!(read("zookeeper snapshot", &[head, tail]), whole);
        assert!(read("zookeeper snapshot", &[head]).is_err(), "truncated at {at}");
    }
}

/// The expected values come from `zlib`, and from the digest that ZooKeeper 3.9.4 wrote for an empty tree.
#[test]
fn adler32_and_znode_hash_match_reference_values() {
    assert_eq!(entry_checksum(b"Wikipedia"), 0x11E6_0398);
    let root = Meta::default();
    let empty = hash_znode(b"", Some(b""), &root) + hash_znode(b"/zookeeper", Some(b""), &root);
    assert_eq!(empty, 1_371_985_504);
    assert_eq!(hash_znode(b"/zookeeper/quota", Some(b""), &root), 0);
}

#[test]
fn snappy_decoder_expands_overlapping_copies_and_rejects_corrupt_blocks() {
    assert_eq!(uncompress_snappy(b"\x0a\x04ab\x11\x02"), Ok(b"ababababab".to_vec()));
    assert!(uncompress_snappy(b"\x0a\x04ab\x11\x03").is_err(), "copy from before the start");
    assert!(uncompress_snappy(b"\x0b\x04ab\x11\x02").is_err(), "too short");
    assert!(uncompress_snappy(b"\xff\xff\xff\xff\x0f").is_err(), "declares 4 GiB");
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..Default::default() })]

    #[test]
    fn decoders_do_not_panic_on_arbitrary_bytes(bytes in prop::collection::vec(any::<u8>(), 0..400), kind in -12..25_i32) {
        let _ = uncompress_snappy(&bytes);
        for (name, magic) in [("zookeeper snapshot", b"ZKSN"), ("zookeeper log", b"ZKLG")] {
            let mut file = magic.to_vec();
            file.put_i32(2);
            file.put_i64(0);
            let head = file.len();
            file.extend_from_slice(&bytes);
            let _ = read(name, &[&file]);
            // Build a log entry with a valid header and checksum but an arbitrary body.
            file.truncate(head);
            let mut entry = vec![0; 12];
            entry.put_i64(1);
            entry.put_i64(0);
            entry.put_i32(kind);
            entry.extend_from_slice(&bytes);
            file.put_i64(entry_checksum(&entry));
            file.put_buf(Some(&entry));
            file.push(b'B');
            let _ = read(name, &[&file]);
        }
    }
}
