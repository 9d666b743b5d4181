//! The error type for failures that force the node to stop.

use std::borrow::Cow;

use crate::entry::{DecodeError, FORMAT, FORMAT_MAX};
use crate::jute::Malformed;
use crate::machine::{ApplyError, Corrupt, ForkError};

/// An error after which the node must stop, such as a log entry or snapshot that cannot be applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FatalError(pub Cow<'static, str>);

impl From<ApplyError> for FatalError {
    fn from(error: ApplyError) -> Self {
        Self(error.to_string().into())
    }
}

impl From<Corrupt> for FatalError {
    fn from(error: Corrupt) -> Self {
        Self(error.to_string().into())
    }
}

impl From<ForkError> for FatalError {
    fn from(error: ForkError) -> Self {
        match error {
            ForkError::NotBootstrapped => {
                Self("cannot create a new cluster from a state that was never bootstrapped".into())
            }
            ForkError::ZxidsExhausted => Self(
                "cannot create a new cluster from this state: its zxid is too close to the maximum"
                    .into(),
            ),
        }
    }
}

impl From<Malformed> for FatalError {
    fn from(_: Malformed) -> Self {
        Self("malformed log entry payload".into())
    }
}

impl From<DecodeError> for FatalError {
    fn from(error: DecodeError) -> Self {
        match error {
            DecodeError::Malformed => Malformed.into(),
            DecodeError::Format(format) => Self(
                format!(
                    "log entry has format {format}, but this version supports formats {FORMAT} \
                     to {FORMAT_MAX}; run the RaftKeeper version that wrote it"
                )
                .into(),
            ),
        }
    }
}
