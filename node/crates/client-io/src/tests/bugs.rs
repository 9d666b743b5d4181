//! Injected response-ordering bugs, which the tests must detect.

use super::super::sync::pause;
use super::{IoKey, MutexGuard, Routing, SharedEngine, State, lock};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// Puts responses into the mailboxes after the engine lock is released. This violates rule 1 of
    /// `shared_engine.rs` and can reorder responses.
    LateDelivery,
    /// Makes an I/O thread empty its mailbox after using the engine instead of before. This violates rule 2 of
    /// `shared_engine.rs` and can reorder responses.
    LateMail,
}

impl<E: Routing> SharedEngine<E> {
    pub(super) fn enter_with<T>(
        &self,
        bug: Bug,
        key: &mut IoKey,
        mail: &mut Vec<E::Mail>,
        work: impl FnOnce(&mut E, &mut Vec<E::Mail>) -> T,
    ) -> T {
        let _turn = lock(&self.io_turn);
        let mut state = self.lock_engine();
        if bug != Bug::LateMail {
            self.take_mail(key, mail);
        }
        let result = work(&mut state.engine, mail);
        if bug == Bug::LateMail {
            self.take_mail(key, mail);
        }
        self.announce(&mut state);
        self.deliver_wrong(bug, state, Some((key.thread(), mail)));
        result
    }

    pub(super) fn deliver_with(&self, bug: Bug) {
        let mut state = self.lock_engine();
        self.note_pending(&mut state);
        self.deliver_wrong(bug, state, None);
    }

    fn deliver_wrong(
        &self,
        bug: Bug,
        mut state: MutexGuard<'_, State<E>>,
        own: Option<(usize, &mut Vec<E::Mail>)>,
    ) {
        if bug != Bug::LateDelivery {
            let wakeups = self.deliver_from(&mut state, own);
            drop(state);
            return self.wake(wakeups);
        }
        let mut all = Vec::new();
        state.engine.take_mail(|thread, mail| all.push((thread, mail)));
        drop(state);
        pause();
        let mut own = own;
        for (thread, mail) in all {
            match &mut own {
                Some((own, all)) if *own == thread => all.push(mail),
                _ => self.send(thread, mail),
            }
        }
    }
}
