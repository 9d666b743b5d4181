//! A model check of `shared_engine.rs`: that very file, with the locks of `loom`, which tries all orders in which a few
//! threads can take them.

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

/// More changes from one thread to another than this add nothing but hours.
const SWITCHES_MAX: usize = 3;

/// An engine that numbers its answers.
#[derive(Default)]
struct Counter {
    last: u8,
    /// (thread, answer)
    answers: Vec<(usize, u8)>,
    writes: u8,
}

impl Counter {
    fn answer(&mut self) -> u8 {
        self.last += 1;
        self.last
    }

    /// The client of this thread asks something. It gets what waits for it, too.
    fn feed(&mut self, thread: usize, mail: &mut Vec<u8>) {
        let is_own = |answer: &mut (usize, u8)| answer.0 == thread;
        mail.extend(self.answers.extract_if(.., is_own).map(|(_, answer)| answer));
        mail.push(self.answer());
    }
}

impl Routing for Counter {
    type Mail = u8;

    fn take_mail(&mut self, mut put: impl FnMut(usize, u8)) {
        self.answers.drain(..).for_each(|(thread, answer)| put(thread, answer));
    }

    fn pending_work(&self) -> u8 {
        u8::from(self.writes > 0)
    }
}

/// A thread sleeps until it is rung.
#[derive(Default)]
struct Sleeper {
    is_rung: Mutex<bool>,
    wakes: Condvar,
}

impl Sleeper {
    fn ring(&self) {
        if let Ok(mut is_rung) = self.is_rung.lock() {
            *is_rung = true;
            self.wakes.notify_one();
        }
    }

    fn sleep(&self) {
        let Ok(mut is_rung) = self.is_rung.lock() else { return };
        while !*is_rung {
            let Ok(again) = self.wakes.wait(is_rung) else { return };
            is_rung = again;
        }
        *is_rung = false;
    }
}

fn check(body: impl Fn() + Sync + Send + 'static) {
    let mut builder = Builder::new();
    builder.preemption_bound = Some(SWITCHES_MAX);
    builder.check(body);
}

fn bell(sleeper: &Arc<Sleeper>) -> shared_engine::Bell {
    let sleeper = Arc::clone(sleeper);
    Box::new(move || sleeper.ring())
}

/// The loop's thread makes an answer for a client, while the client's thread gets one from the engine itself.
fn answers_in_order(bug: Option<Bug>) {
    check(move || {
        let (mut engine, mut loop_key) = SharedEngine::new(Counter::default());
        engine.bug = bug;
        let engine = Arc::new(engine);
        let sleeper = Arc::new(Sleeper::default());
        let mut keys = engine.add_threads(vec![bell(&sleeper)], Box::new(|| {}));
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
                assert!(mail.is_sorted(), "answers are out of order: {mail:?}");
            })
        };
        engine.call(&mut loop_key, |engine| {
            let answer = engine.answer();
            engine.answers.push((0, answer));
        });
        engine.deliver(&mut loop_key);
        assert!(io_thread.join().is_ok());
    });
}

/// No answer overtakes another one, none is lost, and no thread waits for ever.
#[test]
fn answers_keep_the_order_of_the_engine() {
    answers_in_order(None);
}

/// The check sees what happens without rule 1.
#[test]
#[should_panic(expected = "out of order")]
fn late_delivery_is_found() {
    answers_in_order(Some(Bug::LateDelivery));
}

/// The check sees what happens without rule 2.
#[test]
#[should_panic(expected = "out of order")]
fn late_mail_is_found() {
    answers_in_order(Some(Bug::LateMail));
}

/// The loop's thread sleeps when it has taken what there was. It never sleeps while there is more.
#[test]
fn loop_is_woken_for_every_write() {
    check(|| {
        let (engine, mut loop_key) = SharedEngine::new(Counter::default());
        let engine = Arc::new(engine);
        let sleeper = Arc::new(Sleeper::default());
        let keys = engine.add_threads(vec![Box::new(|| {}), Box::new(|| {})], bell(&sleeper));
        for mut key in keys {
            let engine = Arc::clone(&engine);
            thread::spawn(move || {
                engine.enter(&mut key, &mut Vec::new(), |engine, _| engine.writes += 1);
                if engine.owes_wake() {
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
