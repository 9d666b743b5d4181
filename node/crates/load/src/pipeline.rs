//! Pipelines a fixed sequence of unmeasured requests, for setup, preloading and cleanup.

use std::time::{Duration, Instant};

use mio::{Events, Poll, Token};

use crate::channel::{Channel, Scratch};

/// Outstanding requests per connection: enough to fill a write batch, but few enough that no server throttles the
/// connection.
const WINDOW: usize = 500;
/// How long to wait for a response from the server before failing.
const RESPONSE_TIMEOUT: Duration = Duration::from_mins(2);
const EVENTS_PER_TURN: usize = 1024;

#[derive(Default, Clone)]
struct Progress {
    sent: i32,
    completed: i32,
    exhausted: bool,
}

impl Progress {
    fn is_done(&self) -> bool {
        self.exhausted && self.completed == self.sent
    }
}

/// Sends the requests that `source` generates, waits for all responses, and returns the number of requests.
///
/// `source(channel, out, xid)` appends one request to `out`, or returns false when the channel has no more. Xids start
/// at `first_xid`, which must be unused. Error codes in `tolerated` count as success.
pub fn drive(
    poll: &mut Poll,
    channels: &mut [Channel],
    first_xid: i32,
    tolerated: &[i32],
    mut source: impl FnMut(usize, &mut Vec<u8>, i32) -> bool,
) -> Result<u64, String> {
    let mut progress = vec![Progress::default(); channels.len()];
    let mut events = Events::with_capacity(EVENTS_PER_TURN);
    let mut scratch = Scratch::new();
    let mut last_progress = Instant::now();
    for (index, channel) in channels.iter_mut().enumerate() {
        refill(index, channel, &mut progress[index], first_xid, &mut source)?;
    }
    while !progress.iter().all(Progress::is_done) {
        wait(poll, &mut events, Duration::from_secs(1))?;
        if last_progress.elapsed() > RESPONSE_TIMEOUT {
            return Err(format!("no response for {} s", RESPONSE_TIMEOUT.as_secs()));
        }
        for event in &events {
            let Token(index) = event.token();
            let one = &mut progress[index];
            // Do not read from a finished connection, because the server closes the socket after closeSession
            // and the read would report an error.
            if one.is_done() {
                continue;
            }
            channels[index].receive(&mut scratch, |reply| {
                if reply.xid != first_xid + one.completed {
                    return Err(format!("response with xid {} is out of order", reply.xid));
                }
                if reply.error != 0 && !tolerated.contains(&reply.error) {
                    return Err(format!("request failed with error code {}", reply.error));
                }
                one.completed += 1;
                Ok(())
            })?;
            refill(index, &mut channels[index], one, first_xid, &mut source)?;
            last_progress = Instant::now();
        }
    }
    Ok(progress.iter().map(|one| u64::from(one.sent.unsigned_abs())).sum())
}

/// Waits for socket events, ignoring interruptions by signals.
pub fn wait(poll: &mut Poll, events: &mut Events, timeout: Duration) -> Result<(), String> {
    match poll.poll(events, Some(timeout)) {
        Err(error) if error.kind() != std::io::ErrorKind::Interrupted => Err(error.to_string()),
        _ => Ok(()),
    }
}

/// Registers the channels for polling, using each channel's index as its token.
pub fn register(poll: &Poll, channels: &mut [Channel]) -> Result<(), String> {
    for (index, channel) in channels.iter_mut().enumerate() {
        channel.register(poll.registry(), Token(index)).map_err(|error| error.to_string())?;
    }
    Ok(())
}

fn refill(
    index: usize,
    channel: &mut Channel,
    progress: &mut Progress,
    first_xid: i32,
    source: &mut impl FnMut(usize, &mut Vec<u8>, i32) -> bool,
) -> Result<(), String> {
    while !progress.exhausted && ((progress.sent - progress.completed) as usize) < WINDOW {
        if source(index, &mut channel.outgoing, first_xid + progress.sent) {
            progress.sent += 1;
        } else {
            progress.exhausted = true;
        }
    }
    channel.flush().map_err(|error| error.to_string())
}
