//! The fatal error of the front end.

use std::borrow::Cow;

use crate::entry::{DecodeError, FORMAT, FORMAT_MAX};
use crate::jute::Malformed;
use crate::machine::{ApplyError, Corrupt, ForkError};

/// The log and the state do not fit: the node must stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FatalError(pub Cow<'static, str>);

impl From<ApplyError> for FatalError {
    fn from(why: ApplyError) -> Self {
        Self(why.to_string().into())
    }
}

impl From<Corrupt> for FatalError {
    fn from(error: Corrupt) -> Self {
        Self(error.to_string().into())
    }
}

impl From<ForkError> for FatalError {
    fn from(why: ForkError) -> Self {
        match why {
            ForkError::NotBootstrapped => Self("there is no cluster in this state".into()),
            ForkError::LastEpoch => Self("the highest epoch of zxids is in use".into()),
        }
    }
}

impl From<Malformed> for FatalError {
    fn from(_: Malformed) -> Self {
        Self("the payload of the log entry is malformed".into())
    }
}

impl From<DecodeError> for FatalError {
    fn from(why: DecodeError) -> Self {
        match why {
            DecodeError::Malformed => Malformed.into(),
            DecodeError::Format(format) => Self(
                format!(
                    "the log entry has format {format}, and this program reads formats {FORMAT} \
                     to {FORMAT_MAX}: start the version of RaftKeeper that wrote it"
                )
                .into(),
            ),
        }
    }
}
