//! Tests of the whole crate: order between threads, sockets, and whose certificates are believed.

mod certificates;
mod model;
mod node;
pub mod openssl;
mod order;
mod sockets;
mod turnover;
mod wire;
