//! The libFuzzer entry point of the target `telemetry`, which is defined in `ottla_fuzz::target::telemetry`.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::target::telemetry::TELEMETRY;

fuzz_target!(init: TELEMETRY.begin(), |data: &[u8]| TELEMETRY.execute(data));
