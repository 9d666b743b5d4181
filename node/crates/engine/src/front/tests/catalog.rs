//! Test helpers that build a sample request for every opcode, and record how much work each engine call does.

use super::super::connection::State;
use super::*;
use crate::front::SuperuserToken;
use crate::machine::{Kind, import_record, put_end, put_header};
use crate::store::Meta;

/// Returns every opcode declared in `ops.rs`, so that the tests automatically cover new opcodes.
pub fn opcodes() -> Vec<i32> {
    let is_constant = |line: &&str| line.contains("const ") && !line.contains("const fn ");
    let declarations = include_str!("../../ops.rs").lines().filter(is_constant);
    let parse = |line: &str| line.split_once(": i32 = ")?.1.split_once(';')?.0.parse().ok();
    declarations
        .map(|line| parse(line).unwrap_or_else(|| unreachable!("not an opcode: {line}")))
        .collect()
}

/// The variable parts of a request.
#[derive(Clone, Copy, Debug)]
pub struct Arguments<'a> {
    pub path: &'a str,
    pub data: &'a [u8],
    pub flags: i32,
    pub perms: i32,
    pub limit: u32,
}

impl<'a> Arguments<'a> {
    pub const fn at(path: &'a str) -> Self {
        Self { path, data: b"", flags: 0, perms: 31, limit: u32::MAX }
    }
}

pub fn multi(parts: impl IntoIterator<Item = (i32, Vec<u8>)>) -> Vec<u8> {
    let mut out = Vec::new();
    for (op, body) in parts {
        put_header(op, false, -1, &mut out);
        out.extend(body);
    }
    put_end(&mut out);
    out
}

/// Returns an import request that writes a znode, optionally deleting the existing one first. The arguments
/// select the znode's type and the flags of the import record.
fn import(Arguments { path, data, flags, perms, limit }: Arguments<'_>) -> Vec<u8> {
    let kind = [Kind::Persistent, Kind::Container, Kind::Ttl(1)][flags as usize % 3];
    let meta =
        Meta { mzxid: 7, version: perms, creates: 3, owner: kind.owner(), ..Meta::default() };
    let record =
        |flags| import_record(flags, path, &meta, Some(data), &[(perms, "world", "anyone")]);
    let records = match limit {
        2 => [record(1), record(0)].concat(),
        4 => record((data.len() as u8) & 0b1_1101),
        _ => record(0),
    };
    [1_u64.to_be_bytes().to_vec(), records].concat()
}

/// A test fixture: one node with one connected ClickHouse client.
pub struct Bench {
    pub node: Node,
    pub client: Client,
    /// The largest amount of work that any single call into the engine has done.
    pub longest_turn: u64,
}

impl Bench {
    pub fn new(config: Config) -> Self {
        let mut node = Node::with(config);
        node.front.set_superuser_token(SuperuserToken { secret: [1; 16], file: String::new() });
        let client = Self::connect(&mut node);
        Self { node, client, longest_turn: 0 }
    }

    pub fn connect(node: &mut Node) -> Client {
        let client = node.client();
        node.call(client, &get(0, "/keeper/feature_flags"));
        client
    }

    /// Returns a well-formed body for `op`. Fails the test for an opcode that it does not know.
    pub fn body(&self, op: i32, arguments: Arguments<'_>) -> Vec<u8> {
        let Arguments { path, data, flags, perms, limit } = arguments;
        let (int, long) = (|n: i32| n.to_be_bytes().to_vec(), |n: i64| n.to_be_bytes().to_vec());
        let acl = [int(1), int(perms), text("world"), text("anyone")].concat();
        let czxid = || self.node.front.machine.zxids(path).map_or(0, |zxids| zxids.czxid);
        let (path, data, filter) = (text(path), framed(data), (flags % 3) as u8);
        let nested = |op| vec![multi([(op, self.body(op, arguments))])];
        let Client { conn, session, .. } = self.client;
        let fields = match op {
            ops::CREATE | ops::CREATE2 | ops::CREATE_IF_NOT_EXISTS => {
                vec![path, data, acl, int(flags)]
            }
            ops::CREATE_CONTAINER => vec![path, data, acl, int(4)],
            ops::CREATE_TTL => vec![path, data, acl, int(5), long(1)],
            ops::DELETE | ops::TRY_REMOVE | ops::CHECK | ops::CHECK_NOT_EXISTS => {
                vec![path, int(-1)]
            }
            ops::CHECK_STAT => vec![path, int(-1), vec![0xFF; 68]],
            ops::SET_DATA => vec![path, data, int(-1)],
            ops::SET_ACL => vec![path, acl, int(-1)],
            ops::REMOVE_RECURSIVE | ops::LIST_RECURSIVE => vec![path, int(limit as i32)],
            ops::EXISTS | ops::GET_DATA | ops::GET_CHILDREN | ops::GET_CHILDREN2 => {
                vec![path, vec![1]]
            }
            ops::FILTERED_LIST => vec![path, vec![1, filter]],
            ops::LIST_WITH_STATS_AND_DATA => vec![path, vec![1, filter, 1, 1]],
            ops::IMPORT => vec![import(arguments)],
            ops::LIST_WITH_OPTIONS => vec![list_options(arguments)],
            ops::GET_ACL
            | ops::GET_ACL_AND_TYPE
            | ops::SYNC
            | ops::GET_EPHEMERALS
            | ops::GET_ALL_CHILDREN_NUMBER
            | ops::DELETE_CONTAINER => vec![path],
            ops::CHECK_WATCHES | ops::REMOVE_WATCHES => vec![path, int(3)],
            ops::ADD_WATCH => vec![path, int(flags % 2)],
            ops::SET_WATCHES => vec![long(0), [int(1), path].concat().repeat(3)],
            ops::SET_WATCHES2 => vec![long(0), [int(1), path].concat().repeat(5)],
            ops::MULTI => nested(ops::SET_DATA),
            ops::MULTI_WITHOUT_TTL => nested(ops::CREATE_TTL),
            ops::MULTI_READ => nested(ops::GET_DATA),
            ops::AUTH => vec![int(0), text("digest"), text("user:password")],
            ops::SASL => vec![data],
            ops::RECONFIG => vec![int(-1), int(-1), int(-1), long(-1)],
            ops::PING
            | ops::WHO_AM_I
            | ops::IMPORT_STATUS
            | ops::CLOSE_SESSION
            | ops::ATTACH_SESSION => vec![],
            ops::CREATE_SESSION => vec![int(10_000)],
            ops::ERROR => vec![int(ErrorCode::UNIMPLEMENTED.0)],
            ops::EXPIRE_SESSIONS => {
                vec![int(1), long(session), long(ORIGIN as i64), long(conn as i64)]
            }
            ops::BOOTSTRAP => vec![framed(&[1; 16]), framed(&[2; 32]), long(1)],
            ops::SET_CAPACITIES => vec![int(1), long(i64::from(limit) * 2000), vec![0]],
            ops::COLLECT => vec![path, long(czxid())],
            _ => unreachable!("opcode {op} is not covered: add a request for it here"),
        };
        fields.concat()
    }

    /// Returns the opcode and body of a request on `path`, with default arguments.
    pub fn part(&self, op: i32, path: &str) -> (i32, Vec<u8>) {
        (op, self.body(op, Arguments::at(path)))
    }

    /// Creates the znodes at `paths`, grouping the creates into multi requests of moderate size.
    pub fn fill(&mut self, paths: impl IntoIterator<Item = String>, arguments: Arguments<'_>) {
        let (mut paths, mut parts, mut bytes) = (paths.into_iter().peekable(), Vec::new(), 0);
        while let Some(path) = paths.next() {
            let body = self.body(ops::CREATE, Arguments { path: &path, ..arguments });
            bytes += body.len();
            parts.push((ops::CREATE, body));
            if bytes > 200_000 || paths.peek().is_none() {
                let output = replies(&self.run(ops::MULTI, &multi(parts.drain(..))));
                assert!(
                    output
                        .last()
                        .is_some_and(|reply| reply.body.starts_with(&ops::CREATE.to_be_bytes()))
                );
                bytes = 0;
            }
        }
    }

    /// Creates `parent` with `count` children.
    pub fn fill_children(&mut self, parent: &str, count: usize, arguments: Arguments<'_>) {
        self.fill([parent.into()], Arguments::at(""));
        self.fill((0..count).map(|number| format!("{parent}/{number}")), arguments);
    }

    /// Runs a request to completion, and returns the client's output. Reconnects if the request closed the connection.
    pub fn run(&mut self, op: i32, body: &[u8]) -> Vec<u8> {
        self.run_observed(op, body, |_| {})
    }

    /// Runs a request to completion like `run`, but also calls `between_turns` after each call to `apply`.
    pub fn run_observed(
        &mut self,
        op: i32,
        body: &[u8],
        between_turns: impl FnMut(&mut Node),
    ) -> Vec<u8> {
        if op != ops::IMPORT {
            return self.run_as_client(op, body, between_turns);
        }
        // Send the import from a separate superuser connection. The main client must remain an ordinary user that
        // is subject to ACLs and receives the watch events.
        let importer = self.node.client();
        self.node.call(importer, &auth("token", &[1; 16]));
        let client = core::mem::replace(&mut self.client, importer);
        let output = self.run_as_client(op, body, between_turns);
        self.client = client;
        [self.node.front.take_output(client.conn), output].concat()
    }

    fn run_as_client(
        &mut self,
        op: i32,
        body: &[u8],
        mut between_turns: impl FnMut(&mut Node),
    ) -> Vec<u8> {
        let (conn, mut output) = (self.client.conn, Vec::new());
        if op < 0 && op != ops::CLOSE_SESSION {
            self.node.front.proposals.decide(op, body);
        } else {
            output = self.turn(|node| node.feed_raw(conn, &request(1, op, body)));
        }
        while let Some(entry) = self.node.front.take_entry(5000 + self.node.index as i64) {
            self.node.index += 1;
            while !self.turn(|node| node.apply_some(&entry)) {
                between_turns(&mut self.node);
            }
        }
        output.extend(self.node.front.take_output(conn));
        output.extend(self.node.commit_raw().remove(&conn).unwrap_or_default());
        let rest = self.finish();
        if self.node.front.connections.get(conn).is_some_and(|c| c.state == State::Closed) {
            self.node.front.disconnect(conn);
            self.client = Self::connect(&mut self.node);
        }
        if output.is_empty() { rest } else { [output, rest].concat() }
    }

    /// Calls `feed` for the client's connection until it is no longer paused, and returns the output.
    pub fn finish(&mut self) -> Vec<u8> {
        let (conn, mut output) = (self.client.conn, Vec::new());
        while self.node.actions().contains(&(conn, Action::StopReading)) {
            output.extend(self.turn(|node| node.feed_raw(conn, &[])));
        }
        output
    }

    fn turn<T>(&mut self, call: impl FnOnce(&mut Node) -> T) -> T {
        let before = self.node.front.machine.steps();
        let result = call(&mut self.node);
        self.longest_turn = self.longest_turn.max(self.node.front.machine.steps() - before);
        result
    }
}

/// Returns the body of a `listWithOptions` that is recursive or, for a filter of ephemeral znodes, sets a watch.
fn list_options(Arguments { path, flags, limit, .. }: Arguments<'_>) -> Vec<u8> {
    let filter = (flags % 3) as u8;
    let flags = [u8::from(filter == 2), filter, 1, 1, u8::from(filter != 2)];
    super::clickhouse::list_options(path, flags, limit, false)
}
