//! Waits for sockets and for a deadline with microsecond precision, without spinning.
//!
//! The timeout of `epoll_wait` is rounded up to whole milliseconds, and the kernel may extend it by the thread's timer
//! slack. A timerfd has neither problem. The timeout of kqueue is already precise.

use std::io::{self, ErrorKind};
use std::os::fd::RawFd;
use std::time::{Duration, Instant};

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};

pub const EVENTS_PER_TURN: usize = 1024;
const TIMER: Token = Token(usize::MAX);

pub struct Poller {
    poll: Poll,
    events: Events,
    timer: Timer,
}

impl Poller {
    pub fn new() -> io::Result<Self> {
        let poll = Poll::new()?;
        let timer = Timer::new(&poll)?;
        Ok(Self { poll, events: Events::with_capacity(EVENTS_PER_TURN), timer })
    }

    pub fn register(&self, socket: RawFd, index: usize) -> io::Result<()> {
        let interest = Interest::READABLE | Interest::WRITABLE;
        self.poll.registry().register(&mut SourceFd(&socket), Token(index), interest)
    }

    /// Waits for a socket event, the precise `deadline` or the approximate `timeout`, whichever comes first.
    ///
    /// Replaces the contents of `ready` with the indexes of the sockets that have events.
    pub fn wait(
        &mut self,
        deadline: Option<Instant>,
        timeout: Duration,
        ready: &mut Vec<usize>,
    ) -> io::Result<()> {
        let timeout = match deadline {
            Some(deadline) => self.timer.arm(deadline, timeout)?,
            None => timeout,
        };
        ready.clear();
        match self.poll.poll(&mut self.events, Some(timeout)) {
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(()),
            other => other?,
        }
        let tokens = self.events.iter().map(mio::event::Event::token);
        ready.extend(tokens.filter(|token| *token != TIMER).map(|token| token.0));
        Ok(())
    }
}

#[cfg(target_os = "linux")]
struct Timer {
    fd: std::os::fd::OwnedFd,
    armed_for: Option<Instant>,
}

#[cfg(target_os = "linux")]
impl Timer {
    fn new(poll: &Poll) -> io::Result<Self> {
        use rustix::time::{TimerfdClockId, TimerfdFlags, timerfd_create};
        use std::os::fd::AsRawFd as _;

        let fd = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?;
        poll.registry().register(&mut SourceFd(&fd.as_raw_fd()), TIMER, Interest::READABLE)?;
        Ok(Self { fd, armed_for: None })
    }

    /// Makes the next poll return by `deadline`, and returns the timeout to poll with.
    fn arm(&mut self, deadline: Instant, timeout: Duration) -> io::Result<Duration> {
        use rustix::time::{Itimerspec, TimerfdTimerFlags, Timespec, timerfd_settime};

        let remaining = deadline.saturating_duration_since(Instant::now());
        if remaining.is_zero() {
            return Ok(Duration::ZERO);
        }
        // Rearming the timerfd clears any earlier expiration, so there is no need to read from it.
        if self.armed_for.replace(deadline) != Some(deadline) {
            let it_value = Timespec::try_from(remaining).map_err(io::Error::other)?;
            let once = Itimerspec { it_interval: Timespec::default(), it_value };
            timerfd_settime(&self.fd, TimerfdTimerFlags::empty(), &once)?;
        }
        Ok(timeout)
    }
}

#[cfg(not(target_os = "linux"))]
struct Timer;

#[cfg(not(target_os = "linux"))]
#[allow(clippy::unnecessary_wraps, clippy::unused_self, reason = "matches the Linux timer")]
impl Timer {
    fn new(_: &Poll) -> io::Result<Self> {
        Ok(Self)
    }

    /// Returns the timeout that makes the next poll return by `deadline`.
    fn arm(&mut self, deadline: Instant, timeout: Duration) -> io::Result<Duration> {
        Ok(timeout.min(deadline.saturating_duration_since(Instant::now())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_returns_at_the_deadline_and_not_before() -> io::Result<()> {
        let mut poller = Poller::new()?;
        let mut ready = Vec::new();
        for _ in 0..20 {
            let deadline = Instant::now() + Duration::from_micros(200);
            poller.wait(Some(deadline), Duration::from_mins(10), &mut ready)?;
            assert!(Instant::now() >= deadline);
            assert!(deadline.elapsed() < Duration::from_mins(5));
            assert!(ready.is_empty());
        }
        Ok(())
    }
}
