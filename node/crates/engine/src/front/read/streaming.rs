//! Sends a large response in parts, so that its size is not limited by memory (docs/design/limits.md#metered-work).
//!
//! A frame starts with its length, but the length is unknown until the read is finished. A read with a large
//! response therefore runs twice on the same version of the state. The first pass only measures the output. The
//! second pass produces the same bytes again, as fast as the client receives them.
//!
//! Output is discarded or sent only once it is final (see `Task::revisable_bytes`). A list of names starts with a
//! count, so the list is not final until it is complete. Each list must therefore fit into `unsent_bytes_max`.

use super::ReadExecutor;
use super::suspended::SuspendedRead;
use crate::error::ErrorCode;
use crate::front::connection::framing::LENGTH_BYTES;
use crate::front::limits::{BUFFERED_SHARE, OUTPUT_BYTES_MAX};
use crate::front::rejections::Cause;
use crate::jute::patch_i32;

/// How the response of a long-running read is delivered to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The response is sent once it is complete.
    Buffered,
    /// The first pass, which only measures the response's length. Output is discarded, except for the header and the
    /// bytes that may still change.
    Measuring { discarded_bytes: usize },
    /// The second pass, which sends the response. The header is already sent, so an error can only close the
    /// connection.
    Streaming { remaining_bytes: usize },
}

impl ReadExecutor<'_> {
    /// Handles the latest output of a read that spans several engine calls. Depending on the read's
    /// `Delivery` mode, the output is buffered, only measured, or sent. Fails if the response is too large.
    pub fn deliver(
        &mut self,
        read: &mut SuspendedRead,
        is_congested: bool,
    ) -> Result<(), ErrorCode> {
        let final_bytes = read.response.len() - read.task.revisable_bytes();
        let buffered_bytes_max =
            (self.config.memory_bytes_max / BUFFERED_SHARE).min(self.config.unsent_bytes_max / 2);
        let is_large = read.response.len() > buffered_bytes_max
            || (read.response.len() > OUTPUT_BYTES_MAX && is_congested);
        match read.delivery {
            Delivery::Streaming { remaining_bytes } => {
                return stream(read, final_bytes, remaining_bytes);
            }
            Delivery::Measuring { discarded_bytes } => {
                self.measure(read, final_bytes, discarded_bytes)?;
            }
            Delivery::Buffered
                if is_large
                    && read.task.is_reading()
                    && final_bytes > read.xid_width.reply_header_bytes() =>
            {
                self.measure(read, final_bytes, 0)?;
            }
            Delivery::Buffered => {}
        }
        if read.response.len() > self.config.unsent_bytes_max {
            return Err(self.abort_read());
        }
        Ok(())
    }

    /// Runs the length-measuring pass of a streamed response: counts and discards the output that can no longer change.
    /// When the read is finished, starts the second pass, which sends the response.
    fn measure(
        &mut self,
        read: &mut SuspendedRead,
        final_bytes: usize,
        discarded_before: usize,
    ) -> Result<(), ErrorCode> {
        let header_bytes = read.xid_width.reply_header_bytes();
        let discarded_bytes =
            discarded_before + read.response.drain(header_bytes..final_bytes).len();
        read.response.shrink_to(2 * read.response.len() + OUTPUT_BYTES_MAX);
        let Ok(length) = i32::try_from(header_bytes - LENGTH_BYTES + discarded_bytes) else {
            return Err(self.abort_read());
        };
        read.delivery = Delivery::Measuring { discarded_bytes };
        if read.task.is_reading() {
            return Ok(());
        }
        let SuspendedRead { header, body, task, version, response, .. } = read;
        let turn = self.machine.turn(0);
        self.with_context(*version, turn, response, |context| {
            context.repeat(header.op, body, task)
        })?;
        patch_i32(&mut read.response, 0, length);
        read.before.append(&mut read.response);
        read.delivery = Delivery::Streaming { remaining_bytes: discarded_bytes };
        self.metrics.reads_streamed += 1;
        Ok(())
    }

    /// Records that a response was too large, and returns the error to send instead.
    fn abort_read(&mut self) -> ErrorCode {
        self.metrics.reads_aborted += 1;
        let limit = self.config.unsent_bytes_max as u64;
        self.rejections.record(Cause::ResponseSize, limit, &self.connection.address);
        ErrorCode::BAD_ARGUMENTS
    }
}

/// Releases the part of a streamed response that can no longer change, so that it is sent to the client.
///
/// Fails if the response's length differs from the length measured in the first pass. This can happen if the
/// read includes `/zookeeper/config`, because that znode's data may change between the two passes.
fn stream(
    read: &mut SuspendedRead,
    final_bytes: usize,
    remaining_before: usize,
) -> Result<(), ErrorCode> {
    let remaining_bytes = remaining_before
        .checked_sub(final_bytes)
        .filter(|&bytes| bytes == 0 || read.task.is_reading())
        .ok_or(ErrorCode::SYSTEM_ERROR)?;
    read.before.extend_from_slice(read.response.drain(..final_bytes).as_slice());
    read.response.shrink_to(2 * read.response.len() + OUTPUT_BYTES_MAX);
    read.delivery = Delivery::Streaming { remaining_bytes };
    Ok(())
}
