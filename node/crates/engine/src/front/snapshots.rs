//! Takes snapshots of the state, and replaces the state with a snapshot's.

use super::error::FatalError;
use super::{Action, Front};
use crate::machine::ClusterIdentity;

impl Front {
    /// Starts a snapshot of the current state, and returns its index and zxid.
    ///
    /// # Errors
    ///
    /// Fails if an entry is partially applied.
    pub fn snapshot_begin(&mut self) -> Result<(u64, i64), FatalError> {
        if self.is_entry_in_progress() {
            let reason = "cannot take a snapshot while an entry is partially applied";
            return Err(FatalError(reason.into()));
        }
        Ok(self.machine.snapshot_begin())
    }

    /// Appends the next chunk of the snapshot to `out`. Appends nothing once the snapshot is complete.
    pub fn snapshot_next(&mut self, bytes_max: usize, out: &mut Vec<u8>) {
        self.machine.snapshot_next(bytes_max, out);
    }

    pub fn snapshot_abort(&mut self) {
        self.machine.snapshot_abort();
    }

    /// Discards all state in preparation for restoring a snapshot. Also closes all connections, because their
    /// watches would miss the changes in the snapshot.
    pub fn restore_begin(&mut self) {
        let ids: Vec<u64> = self.connections.iter().map(|connection| connection.id).collect();
        for id in ids {
            self.close(id, Action::Abort, "node is restoring a snapshot");
        }
        self.sessions.clear();
        self.activity.sessions.remove_all();
        self.applying.discard_entry();
        self.machine.restore_begin();
    }

    /// Loads the next chunk of a snapshot.
    ///
    /// # Errors
    ///
    /// Fails if the snapshot is corrupt.
    pub fn restore_chunk(&mut self, data: &[u8]) -> Result<(), FatalError> {
        self.machine.restore_chunk(data).map_err(FatalError::from)
    }

    /// Verifies and indexes the next part of a restored snapshot, about `znodes` znodes. Returns whether work
    /// remains.
    ///
    /// Call it after the last snapshot chunk, so that `restore_end` does not have to do all of this work at
    /// once.
    ///
    /// # Errors
    ///
    /// Fails if the snapshot is corrupt or incomplete.
    pub fn restore_step(&mut self, znodes: u32) -> Result<bool, FatalError> {
        self.machine.restore_step(znodes).map_err(FatalError::from)
    }

    /// Finishes a restore and restarts the timeout of every session.
    ///
    /// # Errors
    ///
    /// Fails if the snapshot is corrupt or incomplete.
    pub fn restore_end(&mut self) -> Result<(), FatalError> {
        self.machine.restore_end()?;
        self.sessions.restore(&self.machine);
        Ok(())
    }

    /// Turns the state into the initial state of a new cluster. Must be called before any client connects. Returns the
    /// wait, as `Machine::fork_cluster` does.
    ///
    /// # Errors
    ///
    /// Fails if the ID or secret has the wrong length, the state is not bootstrapped, or the zxids are exhausted.
    pub fn fork_cluster(
        &mut self,
        cluster_id: &[u8],
        secret: &[u8],
        now_ms: i64,
    ) -> Result<i64, FatalError> {
        let (Ok(cluster_id), Ok(secret)) = (cluster_id.try_into(), secret.try_into()) else {
            return Err(FatalError(
                "cluster ID must be 16 bytes and secret must be 32 bytes".into(),
            ));
        };
        Ok(self.machine.fork_cluster(ClusterIdentity { cluster_id, secret }, now_ms)?)
    }
}
