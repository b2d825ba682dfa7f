//! Reads and writes this node's record of its claims to the tier's bucket.

use ottla_env::{Disk, Env};
use ottla_repair::tier_claims::{StoredClaims, TIER_CLAIMS_FILE};
use ottla_tier::IssuedClaims;

use super::DataDir;
use crate::error::DiskError;
use crate::small_file::read_small_file;
use crate::twin;

const BYTES_MAX: u64 = 1 << 20;

impl<E: Env> DataDir<E> {
    /// `None` without a whole file. A copy of the directory has no claims, because its original may still use them. Blocks.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn issued_claims(&self) -> Result<Option<IssuedClaims>, DiskError> {
        let path = self.path().join(TIER_CLAIMS_FILE);
        // The copy is written first, and a claim goes to the bucket only after both.
        for path in [twin::copy_of(&path), path] {
            let bytes = read_small_file(self.env().disk(), &path, BYTES_MAX)?.unwrap_or_default();
            if let Some(stored) = StoredClaims::parse(&String::from_utf8_lossy(&bytes)) {
                let is_original = stored.born == self.birth()?;
                let sequences = if is_original { stored.sequences } else { Vec::new() };
                return Ok(Some(IssuedClaims { generations: stored.generations, sequences }));
            }
        }
        Ok(None)
    }

    /// Replaces the record durably. Returns false if the directory is closed or offline. Blocks.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn note_issued_claims(&self, issued: IssuedClaims) -> Result<bool, DiskError> {
        let IssuedClaims { generations, sequences } = issued;
        let text = StoredClaims { generations, sequences, born: self.birth()? }.text();
        let mut is_written = false;
        self.while_open(|| {
            is_written = true;
            twin::replace(self.env().disk(), &self.path().join(TIER_CLAIMS_FILE), text.as_bytes())
        })?;
        Ok(is_written)
    }

    /// No tool that copies files keeps the time at which a folder was made.
    fn birth(&self) -> Result<Option<u128>, DiskError> {
        self.env().disk().created_ns(self.path()).map_err(DiskError::at("look at", self.path()))
    }
}
