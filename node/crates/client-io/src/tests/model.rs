//! Model-checks `shared_engine.rs` with `loom`, which explores the interleavings of a few threads.

mod sync {
    pub use loom::sync::atomic::{AtomicBool, AtomicU8, Ordering};
    pub use loom::sync::{Mutex, MutexGuard};
    pub use loom::thread::yield_now as pause;
}

#[path = "../shared_engine.rs"]
#[allow(dead_code)]
mod shared_engine;

use std::sync::Arc;

use loom::model::Builder;
use loom::sync::{Condvar, Mutex};
use loom::thread;
use shared_engine::bugs::Bug;
use shared_engine::{Routing, SharedEngine};

/// The maximum number of thread preemptions that `loom` explores. Higher values take hours and have found no further
/// bugs.
const SWITCHES_MAX: usize = 3;

/// A fake engine that numbers its responses.
#[derive(Default)]
struct Counter {
    last: u8,
    /// Undelivered responses, as (thread, response number).
    responses: Vec<(usize, u8)>,
    writes: u8,
}

impl Counter {
    fn response(&mut self) -> u8 {
        self.last += 1;
        self.last
    }

    /// Handles a request from the client of I/O thread `thread`. Appends the client's older responses to `mail`,
    /// followed by the new one.
    fn feed(&mut self, thread: usize, mail: &mut Vec<u8>) {
        let is_own = |response: &mut (usize, u8)| response.0 == thread;
        mail.extend(self.responses.extract_if(.., is_own).map(|(_, response)| response));
        mail.push(self.response());
    }
}

impl Routing for Counter {
    type Mail = u8;

    fn take_mail(&mut self, mut put: impl FnMut(usize, u8)) {
        self.responses.drain(..).for_each(|(thread, response)| put(thread, response));
    }

    fn pending_work(&self) -> u8 {
        u8::from(self.writes > 0)
    }
}

/// Blocks a thread until it is woken.
#[derive(Default)]
struct Sleeper {
    is_woken: Mutex<bool>,
    wakes: Condvar,
}

impl Sleeper {
    fn wake(&self) {
        if let Ok(mut is_woken) = self.is_woken.lock() {
            *is_woken = true;
            self.wakes.notify_one();
        }
    }

    fn sleep(&self) {
        let Ok(mut is_woken) = self.is_woken.lock() else { return };
        while !*is_woken {
            let Ok(again) = self.wakes.wait(is_woken) else { return };
            is_woken = again;
        }
        *is_woken = false;
    }
}

fn check(body: impl Fn() + Sync + Send + 'static) {
    let mut builder = Builder::new();
    builder.preemption_bound = Some(SWITCHES_MAX);
    builder.check(body);
}

fn wakeup(sleeper: &Arc<Sleeper>) -> shared_engine::Wakeup {
    let sleeper = Arc::clone(sleeper);
    Box::new(move || sleeper.wake())
}

/// Races a response produced by the event loop against one produced by the connection's I/O thread.
fn check_response_order(bug: Option<Bug>) {
    check(move || {
        let (mut engine, mut loop_key) = SharedEngine::new(Counter::default());
        engine.bug = bug;
        let engine = Arc::new(engine);
        let sleeper = Arc::new(Sleeper::default());
        let mut keys = engine.add_threads(vec![wakeup(&sleeper)], Box::new(|| {}));
        let io_thread = {
            let engine = Arc::clone(&engine);
            thread::spawn(move || {
                let Some(mut key) = keys.pop() else { return };
                let mut mail = Vec::new();
                engine.enter(&mut key, &mut mail, |engine, mail| engine.feed(0, mail));
                engine.take_mail(&key, &mut mail);
                while mail.len() < 2 {
                    sleeper.sleep();
                    engine.take_mail(&key, &mut mail);
                }
                assert!(mail.is_sorted(), "responses are out of order: {mail:?}");
            })
        };
        engine.call(&mut loop_key, |engine| {
            let response = engine.response();
            engine.responses.push((0, response));
        });
        engine.deliver(&mut loop_key);
        assert!(io_thread.join().is_ok());
    });
}

/// No interleaving of the event loop and an I/O thread may reorder a response, lose a response or deadlock.
#[test]
fn responses_are_delivered_in_engine_order() {
    check_response_order(None);
}

#[test]
#[should_panic(expected = "out of order")]
fn model_check_detects_late_response_delivery() {
    check_response_order(Some(Bug::LateDelivery));
}

#[test]
#[should_panic(expected = "out of order")]
fn model_check_detects_reordering_when_the_mailbox_is_read_too_late() {
    check_response_order(Some(Bug::LateMail));
}

#[test]
fn event_loop_is_woken_for_every_write() {
    check(|| {
        let (engine, mut loop_key) = SharedEngine::new(Counter::default());
        let engine = Arc::new(engine);
        let sleeper = Arc::new(Sleeper::default());
        let keys = engine.add_threads(vec![Box::new(|| {}), Box::new(|| {})], wakeup(&sleeper));
        for mut key in keys {
            let engine = Arc::clone(&engine);
            thread::spawn(move || {
                engine.enter(&mut key, &mut Vec::new(), |engine, _| engine.writes += 1);
                if engine.needs_loop_wakeup() {
                    engine.wake_loop();
                }
            });
        }
        let mut taken = 0;
        while taken < 2 {
            sleeper.sleep();
            if engine.pending_work() > 0 {
                taken += engine.call(&mut loop_key, |engine| std::mem::take(&mut engine.writes));
            }
        }
    });
}
