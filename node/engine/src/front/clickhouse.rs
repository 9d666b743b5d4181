//! What clients of ClickHouse need of a node beyond what ZooKeeper's do.
//!
//! Each of them reads `/keeper/feature_flags` when it has connected, or `/keeper/api_version` if it is old, and asks
//! only for what it finds there. By that it is known. From then on it may ask for ClickHouse's own operations, and its
//! multiReads are answered in ClickHouse's form: an error has no body, several more reads are allowed, and watches are
//! set. For any other client these operations do not exist, as with ZooKeeper.
//!
//! The znodes below `/keeper` are not in the tree. No list of the root names them, and whoever creates znodes of the
//! same names still reads these: what they say has to be true of this node.

use super::local::Scene;
use super::{Config, Front};
use crate::jute::Writer;
use crate::machine::{Listing, Query, ReadRequest, put_stat};
use crate::store::Meta;

const ROOT: &str = "/keeper";
const FEATURE_FLAGS: &str = "feature_flags";
const API_VERSION: &str = "api_version";
const MAX_REQUEST_SIZE: &str = "max_request_size";
const ZONE: &str = "availability_zone";

/// Filtered lists and multiRead: all that clients know that look at this instead of the flags.
const VERSION: &[u8] = b"2";

/// What clients may ask for, by ClickHouse's numbers, and its name there.
const FLAGS: [(&str, When); 15] = [
    ("filtered_list", When::Always),
    ("multi_read", When::Always),
    ("check_not_exists", When::Level3),
    ("create_if_not_exists", When::Level3),
    ("remove_recursive", When::Level3),
    ("multi_watches", When::Always),
    ("check_stat", When::Level3),
    ("persistent_watches", When::Always),
    ("create_with_stats", When::Always),
    ("try_remove", When::Level3),
    ("list_with_stat_and_data", When::Always),
    ("get_children_recursive", When::Always),
    ("create_ttl", When::Ttl),
    ("max_request_size", When::Always),
    ("create_container", When::Always),
];

/// What a feature depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum When {
    Always,
    /// Members of an earlier release would not carry it out.
    Level3,
    /// The configuration may switch it off.
    Ttl,
}

/// Each feature by its name, and whether clients may ask for it now.
fn features(config: &Config, level_3: bool) -> impl Iterator<Item = (&'static str, bool)> {
    let ttl = config.ttl_enabled;
    FLAGS.iter().map(move |&(name, when)| {
        let is_served = match when {
            When::Always => true,
            When::Level3 => level_3,
            When::Ttl => ttl,
        };
        (name, is_served)
    })
}

/// The first flag is the highest bit of the first byte.
fn flag_bytes(config: &Config, level_3: bool) -> Vec<u8> {
    let mut bytes = vec![0; FLAGS.len().div_ceil(8)];
    for (number, (_, is_served)) in features(config, level_3).enumerate() {
        if let Some(byte) = bytes.get_mut(number / 8) {
            *byte |= u8::from(is_served) << (7 - number % 8);
        }
    }
    bytes
}

impl Front {
    /// Each feature by ClickHouse's name, and whether clients may ask for it now.
    pub fn clickhouse_features(&self) -> Vec<(&'static str, bool)> {
        features(&self.config, self.rules.level_3).collect()
    }
}

impl Scene<'_> {
    /// Answers a read of one of the znodes that are not in the tree. Returns false for any other.
    pub(super) fn read_keeper_znode(&mut self, request: ReadRequest<'_>) -> bool {
        let Some(below) = request.path.strip_prefix(ROOT) else { return false };
        let (data, children) = match below.strip_prefix('/') {
            Some(name) => match self.data_of(name) {
                Some(data) => (data, Vec::new()),
                None => return false,
            },
            // One of a client's own is shown instead.
            None if below.is_empty()
                && self.machine.store().at(self.viewer.version).lookup(ROOT).is_none() =>
            {
                (Vec::new(), self.children())
            }
            None => return false,
        };
        let out = &mut *self.out;
        match request.query {
            Query::Exists => {}
            Query::Data => {
                *self.speaks_clickhouse |= matches!(below, "/feature_flags" | "/api_version");
                out.put_buf(Some(&data));
            }
            Query::Children(_) => {
                out.put_i32(children.len() as i32);
                for (name, _) in &children {
                    out.put_string(name);
                }
            }
            _ => return false,
        }
        if !matches!(request.query, Query::Children(Listing { parent_stat: false, .. })) {
            put_stat(&Meta::default(), data.len(), children.len() as u32, out);
        }
        if let Query::Children(Listing { stats, data, has_details: true, .. }) = request.query {
            let stats = if stats { &*children } else { &[] };
            out.put_i32(stats.len() as i32);
            for (_, data) in stats {
                put_stat(&Meta::default(), data.len(), 0, out);
            }
            let contents = if data { &*children } else { &[] };
            out.put_i32(contents.len() as i32);
            for (_, data) in contents {
                out.put_buf(Some(data));
            }
        }
        true
    }

    fn children(&self) -> Vec<(&'static str, Vec<u8>)> {
        let names = [API_VERSION, FEATURE_FLAGS, MAX_REQUEST_SIZE, ZONE];
        names.into_iter().filter_map(|name| Some((name, self.data_of(name)?))).collect()
    }

    fn data_of(&self, name: &str) -> Option<Vec<u8>> {
        let Config { frame_bytes_max, zone, .. } = self.config;
        match name {
            FEATURE_FLAGS => Some(flag_bytes(self.config, self.level_3)),
            API_VERSION => Some(VERSION.to_vec()),
            MAX_REQUEST_SIZE => Some(frame_bytes_max.to_string().into_bytes()),
            ZONE if !zone.is_empty() => Some(zone.clone().into_bytes()),
            _ => None,
        }
    }
}
