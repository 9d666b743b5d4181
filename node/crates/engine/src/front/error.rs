//! The fatal error of the front end.

use std::borrow::Cow;

use crate::entry::{FORMAT, FORMAT_MAX, NoEntry};
use crate::jute::Malformed;
use crate::machine::{CannotApply, Damaged, NoSuccessor};

/// The log and the state do not fit: the node must stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FatalError(pub Cow<'static, str>);

impl From<CannotApply> for FatalError {
    fn from(why: CannotApply) -> Self {
        Self(why.to_string().into())
    }
}

impl From<Damaged> for FatalError {
    fn from(damaged: Damaged) -> Self {
        let Damaged { offset, what } = damaged;
        Self(format!("the snapshot is damaged at byte {offset}: {what}").into())
    }
}

impl From<NoSuccessor> for FatalError {
    fn from(why: NoSuccessor) -> Self {
        match why {
            NoSuccessor::NotBegun => Self("there is no cluster in this state".into()),
            NoSuccessor::LastEpoch => Self("the highest epoch of zxids is in use".into()),
        }
    }
}

impl From<Malformed> for FatalError {
    fn from(_: Malformed) -> Self {
        Self("the payload of the log entry is malformed".into())
    }
}

impl From<NoEntry> for FatalError {
    fn from(why: NoEntry) -> Self {
        match why {
            NoEntry::Malformed => Malformed.into(),
            NoEntry::Format(format) => Self(
                format!(
                    "the log entry has format {format}, and this program reads formats {FORMAT} \
                     to {FORMAT_MAX}: start the version of RaftKeeper that wrote it"
                )
                .into(),
            ),
        }
    }
}
