//! The parameters of a run.

use std::ops::Range;
use std::str::FromStr;
use std::time::Duration;

use crate::layout;
use crate::workload::clickhouse;

/// The type of workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Get,
    Set,
    Create,
    List,
    ReadWrite,
    Mixed,
    Crud,
    ClickHouse,
    /// Sends only pings, and measures them.
    Idle,
    /// Creates the dataset. The run ends when the dataset is complete.
    Preload,
}

impl FromStr for Kind {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        Ok(match name {
            "get" => Self::Get,
            "set" => Self::Set,
            "create" => Self::Create,
            "list" => Self::List,
            "rw" => Self::ReadWrite,
            "mixed" => Self::Mixed,
            "crud" => Self::Crud,
            "clickhouse" => Self::ClickHouse,
            "idle" => Self::Idle,
            "preload" => Self::Preload,
            other => return Err(format!("unknown workload: {other}")),
        })
    }
}

/// The workload, intensity and duration of a run. Paths include the chroot.
#[derive(Clone, Debug)]
pub struct Plan {
    pub kind: Kind,
    /// The znode that contains the dataset.
    pub dataset: String,
    /// The znode below which the workload creates its temporary znodes.
    pub scratch: String,
    /// The range of dataset znodes, by number, that the workload uses or preloads.
    pub znodes: Range<u64>,
    pub value_bytes: usize,
    /// The number of creates that a preload combines into one multi.
    pub creates_per_request: u64,
    pub connections: usize,
    pub threads: usize,
    /// Maximum number of operations in flight per connection.
    pub depth: usize,
    /// Operations per second for an open loop, or `None` for a closed loop.
    pub rate: Option<f64>,
    pub warm_up: Duration,
    pub measured: Duration,
    /// How long to wait for unfinished operations after the measurement window.
    pub drain: Duration,
    /// How long a connection may wait for a response, with nothing received, before it is considered lost.
    pub response_timeout: Duration,
    pub seed: u64,
    /// Whether to keep the znodes that the `Create`, `Mixed` and `Crud` workloads create.
    pub keep: bool,
}

impl Plan {
    /// Checks that the plan can be run.
    ///
    /// # Errors
    ///
    /// Returns a message that names the invalid parameter.
    pub fn validate(&self) -> Result<(), String> {
        let counts = [
            ("connections", self.connections as u64),
            ("threads", self.threads as u64),
            ("depth", self.depth as u64),
            ("creates_per_request", self.creates_per_request),
            ("the number of znodes", self.znodes.end.saturating_sub(self.znodes.start)),
        ];
        if let Some((name, _)) = counts.iter().find(|(_, count)| *count == 0) {
            return Err(format!("{name} must be at least 1"));
        }
        match self.rate {
            Some(rate) if !(rate.is_finite() && rate > 0.0) => {
                Err(format!("the rate is {rate}; expected a positive number"))
            }
            Some(_) if matches!(self.kind, Kind::Idle | Kind::Preload) => {
                Err("this workload does not support a rate".into())
            }
            _ => Ok(()),
        }
    }

    /// Returns the znodes that must exist below `dataset` or `scratch` before the run, parents first.
    pub fn directories(&self) -> Vec<String> {
        let own = (0..self.connections).map(|number| layout::own_parent(&self.scratch, number));
        match self.kind {
            Kind::Get | Kind::Set | Kind::ReadWrite | Kind::Idle => Vec::new(),
            Kind::Create | Kind::Crud => own.collect(),
            Kind::List => layout::list_paths(&self.scratch).collect(),
            Kind::Mixed => own.chain(layout::list_paths(&self.scratch)).collect(),
            Kind::ClickHouse => clickhouse::directories(&self.scratch, self.connections),
            Kind::Preload => layout::dataset_directories(&self.dataset, &self.znodes).collect(),
        }
    }
}
