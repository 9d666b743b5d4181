//! What I/O threads tell the loop's thread: whom to log, and which four-letter commands to answer.

use std::sync::{Mutex, PoisonError};

use crate::limits::NOTICES_MAX;

/// Which command of which socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommandId {
    pub thread: u8,
    pub socket: u32,
    /// A socket's number is used again, this one is not for a long time.
    pub serial: u32,
}

const SOCKET_BITS: u32 = 24;

impl CommandId {
    /// As one number, for Python.
    pub const fn pack(self) -> u64 {
        let place = (self.thread as u64) << SOCKET_BITS | self.socket as u64;
        place << 32 | self.serial as u64
    }

    pub const fn unpack(packed: u64) -> Self {
        let place = packed >> 32;
        Self {
            thread: (place >> SOCKET_BITS) as u8,
            socket: (place as u32) & ((1 << SOCKET_BITS) - 1),
            serial: packed as u32,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// A connection was not let in.
    Refused { address: String, reason: String },
    /// A client's connection ended otherwise than it should.
    Closed { peer: String, reason: String },
    /// Connections cannot be accepted for now.
    AcceptFailed { reason: String },
    /// A four-letter command wants its answer.
    Command { id: CommandId, peer: String, word: [u8; 4] },
    /// The client has taken what there was of the answer.
    CommandGoesOn { id: CommandId },
    /// The client is gone, or does not take the answer.
    CommandGone { id: CommandId },
}

impl Notice {
    /// Only log lines may be left out.
    const fn is_log_line(&self) -> bool {
        matches!(self, Self::Refused { .. } | Self::Closed { .. } | Self::AcceptFailed { .. })
    }
}

/// Those that the loop's thread has not taken yet.
#[derive(Debug, Default)]
pub struct Notices(Mutex<Vec<Notice>>);

impl Notices {
    /// Returns whether the loop's thread is to be woken for it.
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

    /// Python gives back the number that it got.
    #[test]
    fn command_ids_fit_into_a_number() {
        let id = CommandId { thread: 7, socket: (1 << SOCKET_BITS) - 1, serial: u32::MAX };
        assert_eq!(CommandId::unpack(id.pack()), id);
    }

    /// A flood of refused connections costs bounded memory, and no command is lost in it.
    #[test]
    fn log_lines_are_left_out_when_there_are_many() {
        let notices = Notices::default();
        let refused = Notice::Refused { address: "a".into(), reason: "b".into() };
        assert!(notices.push(refused.clone()));
        for _ in 0..2 * NOTICES_MAX {
            assert!(!notices.push(refused.clone()));
        }
        let id = CommandId { thread: 0, socket: 1, serial: 2 };
        assert!(!notices.push(Notice::CommandGone { id }));
        assert_eq!(notices.take().len(), NOTICES_MAX + 1);
        assert!(notices.take().is_empty());
    }
}
