//! Reads and writes the file in which this node records the claims that it has written to the bucket of tiered storage. A claim is
//! an object that says which cluster owns the bucket (ADR 60).

use ottla_env::{Disk, Env};
use ottla_repair::tier_claims::{StoredClaims, TIER_CLAIMS_FILE};
use ottla_tier::IssuedClaims;

use super::DataDir;
use crate::disk::second_copy;
use crate::disk::small_file::read_small_file;
use crate::error::DiskError;

const BYTES_MAX: u64 = 1 << 20;

impl<E: Env> DataDir<E> {
    /// The claims that this node has issued. `None` if there is no intact file. If the directory is a copy of another one, the
    /// sequence numbers are left out, because the original may still use them. Blocks.
    ///
    /// # Errors
    /// If a disk operation fails.
    pub fn issued_claims(&self) -> Result<Option<IssuedClaims>, DiskError> {
        let path = self.path().join(TIER_CLAIMS_FILE);
        // Prefer the second copy. It is written first, so it is never older, and a claim goes to the bucket only after both files
        // are written.
        for path in [second_copy::copy_of(&path), path] {
            let bytes = read_small_file(self.env().disk(), &path, BYTES_MAX)?.unwrap_or_default();
            if let Some(stored) = StoredClaims::parse(&String::from_utf8_lossy(&bytes)) {
                let is_original =
                    stored.born.zip(self.birth()?).is_none_or(|(old, new)| old == new);
                let sequences = if is_original { stored.sequences } else { Vec::new() };
                return Ok(Some(IssuedClaims { generations: stored.generations, sequences }));
            }
        }
        Ok(None)
    }

    /// Replaces the file of claims durably. Returns false if the directory is closed or offline. Blocks.
    ///
    /// # Errors
    /// If a disk operation fails.
    pub fn note_issued_claims(&self, issued: IssuedClaims) -> Result<bool, DiskError> {
        let IssuedClaims { generations, sequences } = issued;
        let text = StoredClaims { generations, sequences, born: self.birth()? }.text();
        let mut is_written = false;
        self.while_open(|| {
            is_written = true;
            second_copy::replace(
                self.env().disk(),
                &self.path().join(TIER_CLAIMS_FILE),
                text.as_bytes(),
            )
        })?;
        Ok(is_written)
    }

    /// The creation time of the directory. Copy tools do not preserve it, so the copy begins a new generation and spares
    /// the original that work. Nothing else depends on it, because a snapshot keeps the time, and some systems report none.
    fn birth(&self) -> Result<Option<u128>, DiskError> {
        self.env().disk().created_ns(self.path()).map_err(DiskError::at("look at", self.path()))
    }
}
