//! Command-line parsing and defaults.

use std::net::{SocketAddr, ToSocketAddrs};
use std::time::Duration;

use lexopt::prelude::*;

use crate::workload::Mix;

pub const USAGE: &str = "\
raftkeeper-load run|preload|idle --hosts HOST:PORT[,HOST:PORT...] [options]

run      Measure throughput and latency, with --depth requests outstanding per connection.
preload  Create --znodes znodes of --value-bytes each under --root.
idle     Hold --connections idle sessions open for --seconds.

  --connections N      Number of sessions, spread round-robin over the hosts (default: 30).
  --depth N            Outstanding requests per connection (default: 1).
  --op NAME            Workload: get, set, create, list, mixed or rw (default: get).
                       mixed is 1% create, 1% delete, 8% set, 45% get and 45% list.
                       rw is 70% get and 30% set.
  --value-bytes N      Size of each znode's data (default: 100).
  --znodes N           Number of znodes to preload, get or set (default: 1000).
  --seconds S          Duration of the measurement (default: 5).
  --warm-up S          Duration of the unmeasured warm-up (default: 1).
  --threads N          Number of client threads (default: 1).
  --timeout-ms N       Requested session timeout (default: 30000).
  --root PATH          Parent of all benchmark znodes (default: /bench).
  --skip-setup         Use the znodes of an earlier preload instead of creating them.
  --keep               Keep the znodes that the run creates.";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Command {
    Run,
    Preload,
    Idle,
}

#[derive(Clone)]
pub struct Options {
    pub command: Command,
    pub hosts: Vec<SocketAddr>,
    pub connections: usize,
    pub depth: usize,
    pub mix: Mix,
    pub value_bytes: usize,
    pub znodes: u64,
    pub measured: Duration,
    pub warm_up: Duration,
    pub threads: usize,
    pub timeout_ms: i32,
    pub root: String,
    pub setup: bool,
    pub clean: bool,
}

impl Options {
    pub fn from_arguments() -> Result<Self, lexopt::Error> {
        let mut parser = lexopt::Parser::from_env();
        let command = match parser.next()? {
            Some(Value(word)) => match word.to_str() {
                Some("run") => Command::Run,
                Some("preload") => Command::Preload,
                Some("idle") => Command::Idle,
                _ => return Err("expected a command: run, preload or idle".into()),
            },
            _ => return Err("expected a command: run, preload or idle".into()),
        };
        let mut options = Self::defaults(command);
        while let Some(argument) = parser.next()? {
            options.take(&argument_name(argument)?, &mut parser)?;
        }
        options.check()?;
        Ok(options)
    }

    fn defaults(command: Command) -> Self {
        Self {
            command,
            hosts: Vec::new(),
            connections: 30,
            depth: 1,
            mix: Mix::Get,
            value_bytes: 100,
            znodes: 1000,
            measured: Duration::from_secs(5),
            warm_up: Duration::from_secs(1),
            threads: 1,
            timeout_ms: 30_000,
            root: "/bench".into(),
            setup: true,
            clean: true,
        }
    }

    fn take(&mut self, name: &str, parser: &mut lexopt::Parser) -> Result<(), lexopt::Error> {
        match name {
            "hosts" => self.hosts = resolve(&parser.value()?.string()?)?,
            "connections" => self.connections = parser.value()?.parse()?,
            "depth" => self.depth = parser.value()?.parse()?,
            "op" => self.mix = parser.value()?.parse()?,
            "value-bytes" => self.value_bytes = parser.value()?.parse()?,
            "znodes" => self.znodes = parser.value()?.parse()?,
            "seconds" => self.measured = seconds(parser)?,
            "warm-up" => self.warm_up = seconds(parser)?,
            "threads" => self.threads = parser.value()?.parse()?,
            "timeout-ms" => self.timeout_ms = parser.value()?.parse()?,
            "root" => self.root = parser.value()?.string()?,
            "skip-setup" => self.setup = false,
            "keep" => self.clean = false,
            other => return Err(format!("unknown option: --{other}").into()),
        }
        Ok(())
    }

    fn check(&self) -> Result<(), lexopt::Error> {
        if self.hosts.is_empty() {
            return Err("--hosts is required".into());
        }
        if self.connections == 0 || self.depth == 0 || self.threads == 0 || self.znodes == 0 {
            return Err("--connections, --depth, --threads and --znodes must be at least 1".into());
        }
        if !self.root.starts_with('/') || self.root.len() < 2 {
            return Err("--root must be an absolute path other than /".into());
        }
        Ok(())
    }

    /// Returns the server address that connection `number` uses. Servers are assigned round-robin.
    pub fn host(&self, number: usize) -> SocketAddr {
        self.hosts[number % self.hosts.len()]
    }
}

fn argument_name(argument: lexopt::Arg<'_>) -> Result<String, lexopt::Error> {
    match argument {
        Long(name) => Ok(name.to_owned()),
        other => Err(other.unexpected()),
    }
}

fn seconds(parser: &mut lexopt::Parser) -> Result<Duration, lexopt::Error> {
    let value: f64 = parser.value()?.parse()?;
    Duration::try_from_secs_f64(value).map_err(|error| error.to_string().into())
}

fn resolve(list: &str) -> Result<Vec<SocketAddr>, lexopt::Error> {
    list.split(',')
        .map(|host| {
            host.to_socket_addrs()
                .ok()
                .and_then(|mut addresses| addresses.next())
                .ok_or_else(|| format!("cannot resolve {host}: expected HOST:PORT").into())
        })
        .collect()
}
