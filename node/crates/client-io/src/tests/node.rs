//! A minimal node for tests: the real I/O threads and engine, with a fake event loop that applies writes immediately.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use raftkeeper_engine::front::{Config, DigestAlgorithm, Front};

use crate::notices::Notice;
use crate::routed::RoutedEngine;
use crate::server::{LoopWakeups, Server, Settings};
use crate::shared_engine::bugs::Bug;
use crate::shared_engine::{LoopKey, SharedEngine};

/// The timeout for every wait in these tests.
const DEADLINE: Duration = Duration::from_secs(20);

/// Work for the event loop thread. `None` only wakes it.
type Task = Option<Box<dyn FnOnce(&mut RoutedEngine) + Send>>;

pub struct Node {
    pub address: SocketAddr,
    /// The address of the TLS port. Handshakes fail until `server` has a TLS configuration.
    pub tls_address: SocketAddr,
    pub server: Server,
    /// Number of times that the event loop was woken.
    pub wakes: Arc<AtomicUsize>,
    tasks: Sender<Task>,
}

pub fn settings() -> Settings {
    Settings {
        connections_max: 1000,
        reconnect_reserve: 0,
        connections_per_address_max: 0,
        unsent_bytes_max: 1 << 20,
        unsent_stall_us: 10_000_000,
        super_subject: String::new(),
    }
}

fn config() -> Config {
    Config {
        origin: 0xFEED,
        member: 1,
        min_session_timeout_ms: 2000,
        max_session_timeout_ms: 40_000,
        frame_bytes_max: 0xF_FFFF,
        large_write_bytes_max: 0,
        batch_bytes_max: 1 << 20,
        connection_outstanding_max: 1000,
        outstanding_max: 10_000,
        unsent_bytes_max: 64 << 20,
        memory_bytes_max: 512 << 20,
        digest_algorithm: Some(DigestAlgorithm::SHA1),
        super_digest: String::new(),
        superuser_token: None,
        public_settings: String::new(),
        required_schemes: Vec::new(),
        skip_acl: false,
        sasl_enabled: false,
        ensemble_names: Vec::new(),
        reconfig_enabled: false,
        ttl_enabled: true,
        container_unused_ms: 0,
        zone: String::new(),
        linearizable_reads: false,
        read_only_mode: false,
        apply_steps_max: 1000,
    }
}

pub fn serving_engine() -> (SharedEngine<RoutedEngine>, LoopKey) {
    let mut front = Front::new(config());
    let first = front.bootstrap_entry(&[1; 16], &[2; 32], 100, 1, false);
    assert_eq!(front.apply(1, &first, 1), Ok(true));
    let mut front = RoutedEngine::new(front);
    front.is_admitting = true;
    SharedEngine::new(front)
}

pub fn listen() -> (TcpListener, SocketAddr) {
    let bound = TcpListener::bind("127.0.0.1:0").and_then(|listener| {
        let address = listener.local_addr()?;
        Ok((listener, address))
    });
    bound.unwrap_or_else(|error| unreachable!("{error}"))
}

/// The fake event loop: runs tasks and applies all queued writes immediately.
fn drive(engine: &SharedEngine<RoutedEngine>, mut key: LoopKey, tasks: &Receiver<Task>) {
    let mut index = 1;
    while let Ok(task) = tasks.recv() {
        if let Some(task) = task {
            engine.call(&mut key, task);
        }
        while let Some(batch) = engine.call(&mut key, |routed| routed.front.take_entry(1)) {
            index += 1;
            let mut apply = || engine.call(&mut key, |routed| routed.front.apply(index, &batch, 1));
            while apply() == Ok(false) {}
            engine.deliver(&mut key);
        }
        engine.deliver(&mut key);
    }
}

impl Node {
    pub fn start(threads: usize, bug: Option<Bug>, settings: Settings) -> Self {
        let (mut engine, key) = serving_engine();
        engine.bug = bug;
        let engine = Arc::new(engine);
        let (tasks, received) = channel();
        let wakes = Arc::new(AtomicUsize::new(0));
        let (wakeup, count) = (tasks.clone(), Arc::clone(&wakes));
        let wakeup = move || {
            count.fetch_add(1, Ordering::SeqCst);
            let _ = wakeup.send(None);
        };
        let (listener, address) = listen();
        let (tls_listener, tls_address) = listen();
        let listeners = vec![(listener, false), (tls_listener, true)];
        let server = Server::start(
            Arc::clone(&engine),
            settings,
            None,
            listeners,
            threads,
            (Instant::now(), 1),
            LoopWakeups { work: Box::new(wakeup.clone()), notices: Box::new(wakeup) },
        );
        let server = server.unwrap_or_else(|error| unreachable!("{error}"));
        thread::spawn(move || drive(&engine, key, &received));
        Self { address, tls_address, server, wakes, tasks }
    }

    /// Runs `work` on the event loop thread.
    pub fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut RoutedEngine) -> T + Send + 'static,
    ) -> Option<T> {
        let (done, result) = channel();
        let task = move |routed: &mut RoutedEngine| drop(done.send(work(routed)));
        self.tasks.send(Some(Box::new(task))).ok()?;
        result.recv_timeout(DEADLINE).ok()
    }

    /// Waits for the first notice for which `find` returns a value.
    pub fn wait_for<T>(&self, mut find: impl FnMut(Notice) -> Option<T>) -> Option<T> {
        let found = wait_until(|| self.server.take_notices().into_iter().find_map(&mut find));
        assert!(found.is_some(), "timed out waiting for a notice");
        found
    }

    /// Opens a connection without sending a handshake.
    pub fn raw_connection(&self) -> TcpStream {
        let socket =
            TcpStream::connect(self.address).unwrap_or_else(|error| unreachable!("{error}"));
        assert!(socket.set_read_timeout(Some(DEADLINE)).is_ok());
        socket
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.server.stop();
    }
}

/// Polls until `poll` returns a value or `DEADLINE` passes.
pub fn wait_until<T>(mut poll: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = Instant::now() + DEADLINE;
    loop {
        let found = poll();
        if found.is_some() || Instant::now() > deadline {
            return found;
        }
        thread::sleep(Duration::from_millis(2));
    }
}
