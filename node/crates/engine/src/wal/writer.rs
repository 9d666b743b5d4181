//! What waits for the log's disk, and where in the log it goes. Records in, jobs for the disk out.
//!
//! One round is under way at a time: hard state, then blocks. What comes meanwhile is gathered, and leaves together as
//! the next round. So a slow disk gets longer blocks, and not more of them.
//!
//! This file must not touch files, clocks or threads.

use std::collections::VecDeque;

use crate::jute::Malformed;
use crate::wal::frame::{self, BLOCK_ALIGN, Record};
use crate::wal::mark::Mark;

/// The kind of a record behind which the log begins anew.
pub const RESTART: u8 = 0;
/// A segment begins with a header of one sector.
pub const SEGMENT_HEADER_BYTES: u64 = BLOCK_ALIGN as u64;

/// Bytes for a place of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    pub fd: i32,
    pub offset: u64,
    pub data: Vec<u8>,
}

/// What the disk has to do before it begins with the next one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    /// Written and synced.
    pub write: Write,
    /// Written when `write` is durable, and not synced.
    pub note: Option<Write>,
    /// Whether its round is durable only with it.
    pub is_awaited: bool,
}

/// A file that blocks go to.
#[derive(Clone, Copy, Debug)]
pub struct Segment {
    pub fd: i32,
    pub sequence: u64,
    pub salt: u64,
    pub size: u64,
    /// Where the next block goes.
    pub end: u64,
}

impl Segment {
    const fn room(&self) -> u64 {
        self.size - self.end
    }
}

/// (index, term, kind, payload)
pub type Entry<P> = (u64, u64, u8, P);

/// A record without its payload.
pub type RecordHead = (u64, u64, u8);

/// Where a block went: the segment, from where to where, and its records. For the log's index.
pub type Place = (u64, u64, u64, Vec<RecordHead>);

/// Measures in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub segment: u64,
    pub block: u64,
}

/// A hard state, and behind it a block of records. Each of them may be missing.
struct Waiting<P> {
    /// What is durable with it: the number of the last write that is all in here or before.
    number: u64,
    hard_state: Vec<Write>,
    records: Vec<Entry<P>>,
    /// Of the block, before it is padded.
    length: u64,
}

impl<P> Waiting<P> {
    const fn new(number: u64, hard_state: Vec<Write>) -> Self {
        Self { number, hard_state, records: Vec::new(), length: 0 }
    }
}

fn length_of<P: AsRef<[u8]>>(record: &Entry<P>) -> u64 {
    (frame::RECORD_HEADER_BYTES + record.3.as_ref().len()) as u64
}

/// `P` holds the bytes of a payload.
pub struct LogWriter<P> {
    limits: Limits,
    /// The one that is written to, and empty ones behind it.
    segments: VecDeque<Segment>,
    /// The checksum of the last block.
    previous: u32,
    mark: Mark,
    synced_mark: Mark,
    /// The descriptor and offset of the mark.
    mark_place: (i32, u64),
    waiting: VecDeque<Waiting<P>>,
    pub waiting_bytes: u64,
    last_number: u64,
    /// The number that the disk is working for.
    pub in_flight: Option<u64>,
    /// All blocks before this segment are durable.
    pub durable_segment: u64,
    places: Vec<Place>,
    pub blocks: u64,
    pub bytes_written: u64,
}

impl<P: AsRef<[u8]>> LogWriter<P> {
    pub fn new(
        limits: Limits,
        previous: u32,
        mark: Mark,
        mark_place: (i32, u64),
        segment: Segment,
    ) -> Self {
        Self {
            limits,
            segments: VecDeque::from([segment]),
            previous,
            mark,
            synced_mark: Mark { closed: false, ..mark },
            mark_place,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            last_number: 0,
            in_flight: None,
            durable_segment: segment.sequence,
            places: Vec::new(),
            blocks: 0,
            bytes_written: 0,
        }
    }

    pub fn add_segment(&mut self, segment: Segment) {
        self.segments.push_back(segment);
    }

    /// Whether there is no empty segment behind the one that is written to.
    pub fn needs_segment(&self) -> bool {
        self.segments.len() == 1
    }

    /// Whether nothing is under way or waiting.
    pub fn is_idle(&self) -> bool {
        self.in_flight.is_none() && self.waiting.is_empty()
    }

    /// The longest block that surely fits: all of the next segment, or what is left of this one.
    fn block_room(&self) -> u64 {
        self.segments.back().map_or(0, Segment::room)
    }

    /// Bytes of payload that surely fit now in one more record.
    pub fn available_bytes(&self) -> u64 {
        let padding = BLOCK_ALIGN as u64 * (self.waiting.len() as u64 + 1);
        self.block_room().saturating_sub(self.waiting_bytes + padding)
    }

    /// Takes in what must become durable, in this order. If a record fits no segment it is given back, and nothing is
    /// taken in.
    pub fn add(
        &mut self,
        number: u64,
        hard_state: Vec<Write>,
        mut records: Vec<Entry<P>>,
    ) -> Result<(), Entry<P>> {
        let length_max = self.limits.segment - SEGMENT_HEADER_BYTES - frame::HEADER_BYTES as u64;
        if let Some(at) = records.iter().position(|record| length_of(record) > length_max) {
            return Err(records.swap_remove(at));
        }
        let mut block = match self.waiting.pop_back() {
            Some(block) if hard_state.is_empty() => block,
            before => {
                self.waiting.extend(before);
                Waiting::new(self.last_number, hard_state)
            }
        };
        for record in records {
            let length = length_of(&record);
            if let Some(last) = block.records.last()
                && (record.0 != last.0 + 1
                    || record.2 == RESTART
                    || block.length + length > self.limits.block)
            {
                self.waiting.push_back(block);
                block = Waiting::new(self.last_number, Vec::new());
            }
            if block.records.is_empty() {
                block.length = frame::HEADER_BYTES as u64;
                self.waiting_bytes += block.length;
            }
            block.records.push(record);
            block.length += length;
            self.waiting_bytes += length;
        }
        block.number = number;
        self.waiting.push_back(block);
        self.last_number = number;
        Ok(())
    }

    /// The jobs of the next round: what waits, as far as the log has room. None while a round is under way.
    ///
    /// The mark goes with the block, without an fsync. Behind the first block of a segment it is synced, so that a
    /// whole segment cannot be lost unnoticed.
    pub fn take_jobs(&mut self) -> Result<Vec<Job>, Malformed> {
        let mut jobs = Vec::new();
        if self.in_flight.is_some() {
            return Ok(jobs);
        }
        while self.waiting.front().is_some_and(|block| block.length <= self.block_room()) {
            let Some(block) = self.waiting.pop_front() else { break };
            self.waiting_bytes -= block.length;
            self.in_flight = Some(block.number);
            jobs.extend(block.hard_state.into_iter().map(|write| Job {
                write,
                note: None,
                is_awaited: true,
            }));
            if !block.records.is_empty() {
                let write = self.place(&block.records, block.length)?;
                let begins_segment = write.offset == SEGMENT_HEADER_BYTES;
                jobs.push(Job { write, note: Some(self.write_mark(self.mark)), is_awaited: true });
                if begins_segment {
                    jobs.extend(self.sync_mark(false));
                }
            }
        }
        Ok(jobs)
    }

    /// The round that was under way is durable. Returns its number.
    pub fn end_round(&mut self) -> Option<u64> {
        let number = self.in_flight.take()?;
        if let Some(segment) = self.segments.front() {
            self.durable_segment = segment.sequence;
        }
        Some(number)
    }

    /// The mark behind the last block, if it is not synced yet. The blocks before it are durable by then, because the
    /// disk stops at the first job that fails. Nobody waits for the mark.
    pub fn sync_mark(&mut self, closed: bool) -> Option<Job> {
        let mark = Mark { closed, ..self.mark };
        if mark == self.synced_mark {
            return None;
        }
        self.synced_mark = mark;
        Some(Job { write: self.write_mark(mark), note: None, is_awaited: false })
    }

    fn write_mark(&self, mark: Mark) -> Write {
        let (fd, offset) = self.mark_place;
        Write { fd, offset, data: mark.encode() }
    }

    /// Where blocks went since this was asked last.
    pub fn take_block_positions(&mut self) -> Vec<Place> {
        std::mem::take(&mut self.places)
    }

    /// Frames a block of `length` bytes before it is padded, and gives it its place. It fits: `take_jobs` has looked.
    fn place(&mut self, records: &[Entry<P>], length: u64) -> Result<Write, Malformed> {
        if self.segments.len() > 1
            && self.segments.front().is_some_and(|segment| length > segment.room())
        {
            self.segments.pop_front();
        }
        let segment = self.segments.front_mut().ok_or(Malformed)?;
        let views: Vec<Record<'_>> = records
            .iter()
            .map(|(index, term, kind, payload)| Record {
                index: *index,
                term: *term,
                kind: *kind,
                payload: payload.as_ref(),
            })
            .collect();
        let data = frame::frame(&views, segment.salt, &mut self.previous)?;
        let start = segment.end;
        segment.end += data.len() as u64;
        let (fd, place) = (segment.fd, (segment.sequence, segment.end));
        let last = views.last().map_or((0, 0), |record| (record.term, record.index));
        self.mark.advance(place, last);
        self.blocks += 1;
        self.bytes_written += data.len() as u64;
        let heads = records.iter().map(|(index, term, kind, _)| (*index, *term, *kind)).collect();
        self.places.push((segment.sequence, start, segment.end, heads));
        Ok(Write { fd, offset: start, data })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wal::frame::scan;

    const SECTOR: u64 = SEGMENT_HEADER_BYTES;

    const fn segment(sequence: u64) -> Segment {
        Segment { fd: 9, sequence, salt: sequence, size: 8 * SECTOR, end: SECTOR }
    }

    fn writer() -> LogWriter<Vec<u8>> {
        let limits = Limits { segment: 8 * SECTOR, block: 2 * SECTOR };
        LogWriter::new(limits, 0, Mark::default(), (7, 8192), segment(1))
    }

    fn entry(index: u64, term: u64, bytes: usize) -> Entry<Vec<u8>> {
        (index, term, 2, vec![1; bytes])
    }

    /// The indexes of the records in each block of some jobs.
    fn blocks(jobs: &[Job], salt: u64) -> Vec<Vec<u64>> {
        let blocks = jobs.iter().filter_map(|job| scan(&job.write.data, 0, salt));
        blocks.map(|block| block.records.iter().map(|place| place.index).collect()).collect()
    }

    #[test]
    fn what_comes_while_a_round_is_under_way_is_the_next_one() -> Result<(), Malformed> {
        let mut log = writer();
        assert!(log.add(1, Vec::new(), vec![entry(1, 1, 9)]).is_ok());
        let jobs = log.take_jobs()?;
        assert_eq!(blocks(&jobs, 1), [[1]]);
        // The first block of a segment brings a mark that is synced, and that nobody waits for.
        assert_eq!(jobs.iter().map(|job| job.is_awaited).collect::<Vec<_>>(), [true, false]);
        for number in 2..5 {
            assert!(log.add(number, Vec::new(), vec![entry(number, 1, 9)]).is_ok());
            assert!(log.take_jobs()?.is_empty());
        }
        assert_eq!(log.end_round(), Some(1));
        assert_eq!(blocks(&log.take_jobs()?, 1), [[2, 3, 4]]);
        assert_eq!((log.end_round(), log.end_round()), (Some(4), None));
        Ok(())
    }

    #[test]
    fn hard_state_goes_before_the_records_that_came_with_it_and_behind_those_before()
    -> Result<(), Malformed> {
        let mut log = writer();
        let vote = Write { fd: 7, offset: 0, data: vec![3] };
        assert!(log.add(1, Vec::new(), vec![entry(1, 1, 9)]).is_ok());
        assert!(log.add(2, vec![vote.clone()], vec![entry(2, 2, 9)]).is_ok());
        let jobs = log.take_jobs()?;
        assert_eq!(blocks(&jobs, 1), [[1], [2]]);
        assert_eq!(jobs.iter().position(|job| job.write == vote), Some(2));
        assert_eq!(log.end_round(), Some(2));
        Ok(())
    }

    #[test]
    fn a_block_waits_for_a_segment_that_has_room_for_it() -> Result<(), Malformed> {
        let mut log = writer();
        for number in 1..4 {
            assert!(log.add(number, Vec::new(), vec![entry(number, 1, 1400)]).is_ok());
        }
        assert_eq!(blocks(&log.take_jobs()?, 1), [[1], [2]]);
        assert_eq!((log.end_round(), log.available_bytes(), log.is_idle()), (Some(2), 0, false));
        assert!(log.take_jobs()?.is_empty() && log.needs_segment());
        log.add_segment(segment(2));
        assert_eq!(blocks(&log.take_jobs()?, 2), [[3]]);
        assert_eq!((log.durable_segment, log.end_round(), log.durable_segment), (1, Some(3), 2));
        assert_eq!(log.add(4, Vec::new(), vec![entry(4, 1, 4000)]), Err(entry(4, 1, 4000)));
        Ok(())
    }
}
