//! Notices from the I/O threads to the event loop: events to log and four-letter commands to run.

use std::sync::{Mutex, PoisonError};

use crate::limits::NOTICES_MAX;

/// Identifies a four-letter command in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommandId {
    pub thread: u8,
    pub socket: u32,
    /// A sequence number that distinguishes commands whose sockets have the same index.
    pub serial: u32,
}

const SOCKET_BITS: u32 = 24;

impl CommandId {
    /// Packs the ID into one integer for Python.
    pub const fn pack(self) -> u64 {
        let location = (self.thread as u64) << SOCKET_BITS | self.socket as u64;
        location << 32 | self.serial as u64
    }

    pub const fn unpack(packed: u64) -> Self {
        let location = packed >> 32;
        Self {
            thread: (location >> SOCKET_BITS) as u8,
            socket: (location as u32) & ((1 << SOCKET_BITS) - 1),
            serial: packed as u32,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// A connection was rejected.
    Rejected { address: String, reason: String },
    /// A client connection was closed abnormally.
    Closed { peer: String, reason: String },
    /// Accepting connections failed.
    AcceptFailed { reason: String },
    /// A client sent a four-letter command.
    Command { id: CommandId, peer: String, word: [u8; 4] },
    /// The client is ready for the next chunk of the command's output.
    CommandContinue { id: CommandId },
    /// The command's connection was closed or timed out.
    CommandCanceled { id: CommandId },
}

impl Notice {
    /// Returns whether this notice is merely a log event, which may be dropped if the queue is full.
    const fn is_log_line(&self) -> bool {
        matches!(self, Self::Rejected { .. } | Self::Closed { .. } | Self::AcceptFailed { .. })
    }
}

/// The queue of notices for the event loop.
#[derive(Debug, Default)]
pub struct Notices(Mutex<Vec<Notice>>);

impl Notices {
    /// Queues a notice and returns whether the event loop must be woken.
    pub fn push(&self, notice: Notice) -> bool {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if notice.is_log_line() && all.len() >= NOTICES_MAX {
            return false;
        }
        all.push(notice);
        all.len() == 1
    }

    pub fn take(&self) -> Vec<Notice> {
        std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_id_round_trips_through_an_integer() {
        let id = CommandId { thread: 7, socket: (1 << SOCKET_BITS) - 1, serial: u32::MAX };
        assert_eq!(CommandId::unpack(id.pack()), id);
    }

    #[test]
    fn full_notice_queue_drops_log_events_but_keeps_command_notices() {
        let notices = Notices::default();
        let rejected = Notice::Rejected { address: "a".into(), reason: "b".into() };
        assert!(notices.push(rejected.clone()));
        for _ in 0..2 * NOTICES_MAX {
            assert!(!notices.push(rejected.clone()));
        }
        let id = CommandId { thread: 0, socket: 1, serial: 2 };
        assert!(!notices.push(Notice::CommandCanceled { id }));
        assert_eq!(notices.take().len(), NOTICES_MAX + 1);
        assert!(notices.take().is_empty());
    }
}
