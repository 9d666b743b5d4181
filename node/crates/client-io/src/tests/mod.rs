//! Crate-level tests: response ordering, socket handling and certificate verification.

mod certificates;
mod churn;
mod model;
mod node;
pub mod openssl;
mod ordering;
mod sockets;
mod storm;
mod wire;
