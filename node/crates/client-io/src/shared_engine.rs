//! One engine for several threads: its lock, and a mailbox for each I/O thread.
//!
//! **The problem.** A client's socket belongs to one I/O thread, and only that thread writes to it. But any thread may
//! cause an answer: the loop's thread applies the writes of all clients. Each client must get its answers in the order
//! in which the engine made them, and no thread may wait for a socket while it holds the engine.
//!
//! **The obvious way fails.** It is to hold the lock for the engine alone, and to hand the answers over afterwards:
//!
//! ```text
//! loop's thread   [ applies write 1 ]                            puts answer 1 into the mailbox
//! I/O thread                          [ does read 2 ] sends answer 2                            sends answer 1
//! ```
//!
//! The same happens if answer 1 is in the mailbox in time, and the I/O thread looks there too late.
//!
//! **Two rules keep the order.**
//! 1. A thread that takes answers out of the engine holds the lock. It puts answers for other threads into their
//!    mailboxes before it releases the lock. So each mailbox has the order of the engine.
//! 2. An I/O thread empties its mailbox after it has taken the lock and before it uses the engine. So what it gets
//!    from the engine itself comes behind what other threads got for it before.
//!
//! `enter` does both, so no caller can forget them.
//!
//! **The lock cannot be taken twice.** A thread has one key. `enter` and `call` borrow it mutably while they hold the
//! lock, so the compiler refuses a second call inside the first.
//!
//! **The loop's thread waits for one I/O thread at most.** Consensus runs on it. An I/O thread needs three locks:
//! `io_turn`, then `next`, then the engine. The loop's thread needs only the last two. While an I/O thread has the
//! engine, all other I/O threads wait at `io_turn`, and the loop's thread waits alone at the engine.
//!
//! The model check in `tests/model.rs` runs this file with all orders of a few threads. `tests/bugs.rs` has both
//! mistakes. Source: ADR 12, and "Consistency Guarantees" in ZooKeeper's guide for programmers.

use std::process::abort;
use std::sync::OnceLock;
use std::time::Instant;

use super::sync::{AtomicBool, AtomicU8, Mutex, MutexGuard, Ordering};

/// An engine that says for which thread its answers are.
///
/// A thread may get an answer for its client while the engine still has an older one for that client. Then the engine
/// has to give it both, in their order.
pub trait Routing {
    /// What a thread gets.
    type Mail;

    /// Takes everything out that is for clients, in order, and names the thread of each piece.
    fn take_mail(&mut self, put: impl FnMut(usize, Self::Mail));

    /// What the loop's thread has to do, as bits.
    fn pending_work(&self) -> u8;
}

/// Wakes a thread that waits for events.
pub type Bell = Box<dyn Fn() + Send + Sync>;

/// The right of the loop's thread to use the engine. There is one.
#[derive(Debug)]
pub struct LoopKey(());

/// The right of one I/O thread to use the engine.
#[derive(Debug)]
pub struct IoKey(usize);

impl IoKey {
    /// Which thread it is, counted from 0.
    pub const fn thread(&self) -> usize {
        self.0
    }
}

struct Mailbox<M> {
    mail: Mutex<Vec<M>>,
    bell: Bell,
}

struct Threads<M> {
    mailboxes: Vec<Mailbox<M>>,
    /// Wakes the loop's thread.
    loop_bell: Bell,
}

struct State<E: Routing> {
    engine: E,
    /// Mail that is being sorted, for each thread. Empty while nobody holds the lock.
    sorted: Vec<Vec<E::Mail>>,
    /// Pending work that the loop's thread knows of, or will be woken for.
    announced: u8,
    /// How long the loop's thread has waited in all for I/O threads to release the engine.
    waited_us: u64,
}

/// The engine and its lock.
pub struct SharedEngine<E: Routing> {
    state: Mutex<State<E>>,
    next: Mutex<()>,
    io_turn: Mutex<()>,
    /// Empty until there are I/O threads. Until then answers stay in the engine.
    threads: OnceLock<Threads<E::Mail>>,
    /// A copy of what the engine said last, to be read without the lock.
    pending_work: AtomicU8,
    /// Some I/O thread has to wake the loop's thread.
    owes_wake: AtomicBool,
    #[cfg(test)]
    pub bug: Option<bugs::Bug>,
}

impl<E: Routing> SharedEngine<E> {
    pub fn new(engine: E) -> (Self, LoopKey) {
        let state = State { engine, sorted: Vec::new(), announced: 0, waited_us: 0 };
        let shared = Self {
            state: Mutex::new(state),
            next: Mutex::new(()),
            io_turn: Mutex::new(()),
            threads: OnceLock::new(),
            pending_work: AtomicU8::new(0),
            owes_wake: AtomicBool::new(false),
            #[cfg(test)]
            bug: None,
        };
        (shared, LoopKey(()))
    }

    /// Makes a mailbox and a key for each I/O thread. `bells` wake them. Gives no keys the second time.
    pub fn add_threads(&self, bells: Vec<Bell>, loop_bell: Bell) -> Vec<IoKey> {
        let count = bells.len();
        let mailboxes =
            bells.into_iter().map(|bell| Mailbox { mail: Mutex::new(Vec::new()), bell }).collect();
        let mut state = lock(&self.state);
        if self.threads.set(Threads { mailboxes, loop_bell }).is_err() {
            return Vec::new();
        }
        state.sorted.resize_with(count, Vec::new);
        (0..count).map(IoKey).collect()
    }

    /// For an I/O thread: uses the engine. `mail` gets everything for this thread's clients, in order: what was in the
    /// mailbox, what `work` adds, and what else the engine has for them then.
    pub fn enter<T>(
        &self,
        key: &mut IoKey,
        mail: &mut Vec<E::Mail>,
        work: impl FnOnce(&mut E, &mut Vec<E::Mail>) -> T,
    ) -> T {
        #[cfg(test)]
        if let Some(bug) = self.bug {
            return self.enter_with(bug, key, mail, work);
        }
        let turn = lock(&self.io_turn);
        let mut state = self.lock_engine();
        self.take_mail(key, mail);
        let result = work(&mut state.engine, mail);
        let bells = self.deliver_from(&mut state, Some((key.0, mail)));
        self.announce(&mut state);
        drop(state);
        drop(turn);
        self.ring(bells);
        result
    }

    /// For the loop's thread: uses the engine. What this has for clients stays there until `deliver`, or until an I/O
    /// thread enters. `work` cannot hold a Python object, because such an object cannot be sent to a thread.
    pub fn call<T: Send>(&self, _key: &mut LoopKey, work: impl FnOnce(&mut E) -> T + Send) -> T {
        let mut state = self.lock_for_loop();
        let result = work(&mut state.engine);
        self.note_pending(&mut state);
        result
    }

    /// How long the loop's thread has waited for I/O threads, in all.
    pub fn waited_us(&self, _key: &mut LoopKey) -> u64 {
        self.lock_for_loop().waited_us
    }

    /// For the loop's thread: sends everything that the engine has for clients to their threads.
    pub fn deliver(&self, _key: &mut LoopKey) {
        #[cfg(test)]
        if let Some(bug) = self.bug {
            return self.deliver_with(bug);
        }
        let mut state = self.lock_for_loop();
        let bells = self.deliver_from(&mut state, None);
        self.note_pending(&mut state);
        drop(state);
        self.ring(bells);
    }

    /// For an I/O thread: empties its mailbox without the engine.
    pub fn take_mail(&self, key: &IoKey, mail: &mut Vec<E::Mail>) {
        if let Some(threads) = self.threads.get() {
            mail.append(&mut lock(&threads.mailboxes[key.0].mail));
        }
    }

    /// Puts something into a thread's mailbox that does not come from the engine.
    pub fn send(&self, thread: usize, mail: E::Mail) {
        let Some(threads) = self.threads.get() else { return };
        let mailbox = &threads.mailboxes[thread];
        let mut all = lock(&mailbox.mail);
        let was_empty = all.is_empty();
        all.push(mail);
        drop(all);
        if was_empty {
            (mailbox.bell)();
        }
    }

    /// What the loop's thread has to do, as bits.
    pub fn pending_work(&self) -> u8 {
        self.pending_work.load(Ordering::SeqCst)
    }

    /// Some I/O thread has to call `wake_loop`, before all of them sleep.
    pub fn owes_wake(&self) -> bool {
        self.owes_wake.load(Ordering::SeqCst)
    }

    /// Wakes the loop's thread if there is work that it was not woken for.
    pub fn wake_loop(&self) {
        if self.owes_wake.swap(false, Ordering::SeqCst)
            && let Some(threads) = self.threads.get()
        {
            (threads.loop_bell)();
        }
    }

    fn lock_for_loop(&self) -> MutexGuard<'_, State<E>> {
        if let Ok(state) = self.state.try_lock() {
            return state;
        }
        let since = Instant::now();
        let mut state = self.lock_engine();
        state.waited_us += since.elapsed().as_micros() as u64;
        state
    }

    fn lock_engine(&self) -> MutexGuard<'_, State<E>> {
        let next = lock(&self.next);
        let state = lock(&self.state);
        drop(next);
        state
    }

    /// Rule 1. Returns which bells are to be rung when the lock is released, one bit for each thread.
    fn deliver_from(&self, state: &mut State<E>, own: Option<(usize, &mut Vec<E::Mail>)>) -> u64 {
        let Some(threads) = self.threads.get() else { return 0 };
        let State { engine, sorted, .. } = state;
        engine.take_mail(|thread, mail| sorted[thread].push(mail));
        if let Some((thread, mail)) = own {
            mail.append(&mut sorted[thread]);
        }
        let mut bells = 0;
        for (thread, mail) in sorted.iter_mut().enumerate().filter(|(_, mail)| !mail.is_empty()) {
            let mut all = lock(&threads.mailboxes[thread].mail);
            // With mail in the box, its bell has been rung already.
            bells |= u64::from(all.is_empty()) << thread;
            all.append(mail);
        }
        bells
    }

    fn ring(&self, bells: u64) {
        let Some(threads) = self.threads.get().filter(|_| bells != 0) else { return };
        for (thread, mailbox) in threads.mailboxes.iter().enumerate() {
            if bells >> thread & 1 == 1 {
                (mailbox.bell)();
            }
        }
    }

    /// The loop's thread has seen what is pending.
    fn note_pending(&self, state: &mut State<E>) {
        let pending = state.engine.pending_work();
        state.announced &= pending;
        self.pending_work.store(pending, Ordering::SeqCst);
    }

    /// An I/O thread leaves: it owes the loop's thread a wake for work that is new.
    fn announce(&self, state: &mut State<E>) {
        let pending = state.engine.pending_work();
        self.pending_work.store(pending, Ordering::SeqCst);
        if pending & !state.announced != 0 {
            state.announced |= pending;
            self.owes_wake.store(true, Ordering::SeqCst);
        }
    }
}

/// A thread has panicked if a lock is poisoned. What the lock protects may be half changed, so the process ends.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(|_| abort())
}

#[cfg(test)]
#[path = "tests/bugs.rs"]
pub mod bugs;
