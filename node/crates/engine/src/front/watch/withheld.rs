//! Keeps the events of the watches outside a client's scope until its scope includes them.
//!
//! Members get a new `auth.applications_file` at different times, so a client can restore a watch on a member that
//! does not allow it yet. Clients ignore errors of `setWatches`, and a lock's waiter would never wake.
//!
//! The events are lost with the connection. Its responses therefore keep the zxid up to which the client has had all
//! its events (`Connection::held_zxid`), so that its next `setWatches` finds the changes on any member.
//!
//! Invariant: a withheld event changes nothing that the client can observe. Its watch stays registered, and the zxid is
//! held whether or not there is an event.

use super::{CHILD, DATA, PERSISTENT, RECURSIVE, Watcher, Watches, kinds_in, kinds_of};
use crate::machine::EventKind;

/// The first event that was withheld from each of the one-shot watches in `ONE_SHOT`.
pub type Withheld = [Option<EventKind>; 2];

const ONE_SHOT: [u8; 2] = [DATA, CHILD];

/// What a client has missed in the part of the tree that it has gained.
#[derive(Debug, Default)]
pub struct Released {
    pub events: Vec<(EventKind, Box<str>)>,
    /// Whether a persistent watch may have missed events. They are not kept, because their number has no limit.
    pub has_gap: bool,
}

impl Watches {
    /// Records that `conn` has a watch outside its scope, and the event on `path` that it was not sent, if any.
    pub fn withhold(&mut self, conn: u64, path: &str, event: Option<EventKind>) {
        let Some(watching) = self.by_conn.get_mut(&conn) else { return };
        watching.may_have_withheld = true;
        let Some(event) = event else { return };
        let Some(number) = self.find(path) else { return };
        let Some(watcher) = find_watcher(&mut self.paths[number as usize].watchers, conn) else {
            return;
        };
        let (_, consumed) = kinds_of(event);
        for (kind, withheld) in ONE_SHOT.into_iter().zip(&mut watcher.withheld) {
            if watcher.kinds & consumed & kind != 0 {
                withheld.get_or_insert(event);
            }
        }
    }

    /// Returns whether `conn` has a one-shot watch on a path for which `is_wanted` is true.
    pub fn has_one_shot(&self, conn: u64, is_wanted: impl Fn(&str) -> bool) -> bool {
        let numbers = self.by_conn.get(&conn).into_iter().flat_map(|watching| &watching.paths);
        numbers.map(|&number| &self.paths[number as usize]).any(|entry| {
            is_wanted(&entry.path) && kinds_in(&entry.watchers, conn) & (DATA | CHILD) != 0
        })
    }

    /// Takes the withheld events of the paths for which `is_gained` is true, and removes their one-shot watches.
    /// Call it only if the scope has grown.
    pub fn release(&mut self, conn: u64, is_gained: impl Fn(&str) -> bool) -> Released {
        let mut released = Released::default();
        let Some(watching) = self.by_conn.get(&conn).filter(|own| own.may_have_withheld) else {
            return released;
        };
        let mut fired = Vec::new();
        for &number in &watching.paths {
            let entry = &mut self.paths[number as usize];
            let Some(watcher) = find_watcher(&mut entry.watchers, conn) else { continue };
            released.has_gap |= &*entry.path == "/" && watcher.kinds & RECURSIVE != 0;
            if !is_gained(&entry.path) {
                continue;
            }
            released.has_gap |= watcher.kinds & (PERSISTENT | RECURSIVE) != 0;
            let mut consumed = 0;
            for (kind, withheld) in ONE_SHOT.into_iter().zip(&mut watcher.withheld) {
                if let Some(event) = withheld.take()
                    && watcher.kinds & !consumed & kind != 0
                {
                    consumed |= kinds_of(event).1;
                    released.events.push((event, entry.path.clone()));
                }
            }
            if consumed != 0 {
                fired.push((number, consumed));
            }
        }
        for (number, consumed) in fired {
            self.clear(number, conn, consumed);
        }
        released
    }
}

fn find_watcher(watchers: &mut [Watcher], conn: u64) -> Option<&mut Watcher> {
    let at = watchers.binary_search_by_key(&conn, |watcher| watcher.conn).ok()?;
    watchers.get_mut(at)
}
