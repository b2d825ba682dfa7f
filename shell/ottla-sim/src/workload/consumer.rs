//! A consumer that reads every partition and records what it gets.

use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::ErrorCode;

use super::reader::{fetch, unpack};
use super::{RETRY, WorkloadSetup, connect};
use crate::wire::{RawConnection, WireError};

/// Longest time that the broker may delay a response.
const MAX_WAIT_MS: i32 = 20;

/// Consumes until the run stops.
pub async fn run<E: Env>(env: E, setup: Arc<WorkloadSetup>) {
    let mut positions = vec![0; setup.partitions as usize];
    while let Some(mut connection) = connect(&env, &setup).await {
        // A lost connection is expected, so it is not recorded.
        let _ = follow(&mut connection, &setup, &mut positions).await;
        env.sleep(RETRY).await;
    }
}

async fn follow<E: Env>(
    connection: &mut RawConnection<E>,
    setup: &WorkloadSetup,
    positions: &mut [i64],
) -> Result<(), WireError> {
    while !setup.is_stopping() {
        for (index, position) in positions.iter_mut().enumerate() {
            let partition = index as i32;
            let answer = fetch(connection, partition, *position, MAX_WAIT_MS).await?;
            match ErrorCode::from_code(answer.error_code) {
                Some(ErrorCode::None) => {}
                Some(ErrorCode::OffsetOutOfRange) => {
                    // The log has lost records that it already served. Continue from the start.
                    if setup.must_keep_producers {
                        setup.note_unexpected(format!("offset {position} is out of range, although earlier records were served"));
                    }
                    *position = 0;
                    continue;
                }
                _ => return Ok(()),
            }
            let found = match unpack(&answer.records.unwrap_or_default(), *position) {
                Ok(found) => found,
                Err(text) => {
                    setup.note_unexpected(format!(
                        "a fetch at {position} returned invalid records: {text}"
                    ));
                    return Ok(());
                }
            };
            let mut history = setup.history.lock();
            for (offset, record) in found {
                history.partition(partition).observe(offset, record);
                *position = offset + 1;
            }
        }
    }
    Ok(())
}
